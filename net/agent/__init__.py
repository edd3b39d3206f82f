"""The agent of a host, its only process that is root: makes the kernel agree with control.

`shape` is what a namespace consists of. `shapes` and `rules` tell which shape a document asks for,
and `plan` compares it with the one that there is; these are pure. `kernel` and `servers` read what
there is, and carry the plan out.
"""

"""The network agent: a host's only root process. It reconciles the kernel with the desired state.

`shape` describes the contents of a network namespace. `shapes` and `rules` compute the desired
shape from a document, and `plan` compares it with the observed one; these do no I/O. `kernel` and
`servers` read the observed shape and execute the plan.
"""

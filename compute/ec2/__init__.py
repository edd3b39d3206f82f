"""Amazon EC2's API (version 2016-11-15) for the servers, volumes and networks of a cloud.

It is a thin layer: each action calls the compute service, or the facade of the volume, image or
network service. Its own tables (`model`) hold only what those services cannot store.

`dialect` parses requests and writes XML, and `operation` turns a handler into a route. Handlers are
in one module a resource, such as `instances` and `volumes`. They return EC2's response with UUIDs,
which `ids` then replaces by EC2's short ids.
"""

"""The servers API, with its sub-resources and actions."""

from compute.api.servers import actions, consoles, devices, history, moves, parts, resource

ROUTES = tuple(
    route
    for subject in (resource, parts, devices, actions, moves, consoles, history)
    for route in subject.ROUTES
)

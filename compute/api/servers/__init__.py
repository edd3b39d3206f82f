"""Servers, what they have, and what is done to them."""

from compute.api.servers import actions, consoles, devices, history, moves, parts, resource

ROUTES = tuple(
    route
    for subject in (resource, parts, devices, actions, moves, consoles, history)
    for route in subject.ROUTES
)

"""Hosts, under all the names that Nova has for them."""

from compute.api.fleet import aggregates, drift, hypervisors, services

ROUTES = (*hypervisors.ROUTES, *services.ROUTES, *aggregates.ROUTES, *drift.ROUTES)

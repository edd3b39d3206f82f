"""The APIs for compute hosts: hypervisors, services, aggregates and drift."""

from compute.api.hosts import aggregates, drift, hypervisors, services

ROUTES = (*hypervisors.ROUTES, *services.ROUTES, *aggregates.ROUTES, *drift.ROUTES)

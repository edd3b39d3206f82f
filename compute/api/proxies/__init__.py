"""Nova's deprecated image, volume and network APIs. The owning service authorizes each request."""

from compute.api.proxies import images, networks, security_groups, volumes

ROUTES = (*images.ROUTES, *volumes.ROUTES, *networks.ROUTES, *security_groups.ROUTES)

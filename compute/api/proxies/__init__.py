"""Images, volumes and networks in Nova's old words. Their own APIs do the work, and judge it."""

from compute.api.proxies import images, networks, security_groups, volumes

ROUTES = (*images.ROUTES, *volumes.ROUTES, *networks.ROUTES, *security_groups.ROUTES)

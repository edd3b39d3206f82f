# A routed network of both IP versions, with what the extensions of Neutron add.

terraform {
  required_providers {
    openstack = { source = "terraform-provider-openstack/openstack" }
  }
}

variable "step" { type = number }
variable "name" { default = "shop" }

data "openstack_networking_network_v2" "public" { name = "public" }

resource "openstack_networking_qos_policy_v2" "slow" {
  name = "slow"
}

resource "openstack_networking_qos_bandwidth_limit_rule_v2" "slow" {
  qos_policy_id = openstack_networking_qos_policy_v2.slow.id
  max_kbps      = 1000 * var.step
}

resource "openstack_networking_qos_dscp_marking_rule_v2" "slow" {
  qos_policy_id = openstack_networking_qos_policy_v2.slow.id
  dscp_mark     = 8 * var.step
}

resource "openstack_networking_addressscope_v2" "site" {
  name = "site-${var.step}"
}

resource "openstack_networking_subnetpool_v2" "site" {
  name              = "site"
  prefixes          = ["10.20.0.0/16"]
  default_prefixlen = 24
  address_scope_id  = openstack_networking_addressscope_v2.site.id
}

resource "openstack_networking_network_v2" "lan" {
  name       = "${var.name}-${var.step}"
  mtu        = 1300 + 50 * var.step
  dns_domain = "shop.example."
  tags       = ["step-${var.step}"]
}

resource "openstack_networking_subnet_v2" "v4" {
  network_id      = openstack_networking_network_v2.lan.id
  subnetpool_id   = openstack_networking_subnetpool_v2.site.id
  dns_nameservers = ["192.0.2.${var.step}"]
}

resource "openstack_networking_subnet_v2" "v6" {
  network_id        = openstack_networking_network_v2.lan.id
  cidr              = "fd00:20::/64"
  ip_version        = 6
  ipv6_address_mode = "dhcpv6-stateful"
  ipv6_ra_mode      = "dhcpv6-stateful"
}

resource "openstack_networking_rbac_policy_v2" "partner" {
  action        = "access_as_shared"
  object_type   = "network"
  object_id     = openstack_networking_network_v2.lan.id
  target_tenant = "partner-${var.step}"
}

resource "openstack_networking_router_v2" "edge" {
  name                = "edge-${var.step}"
  external_network_id = data.openstack_networking_network_v2.public.id
}

resource "openstack_networking_router_interface_v2" "v4" {
  router_id = openstack_networking_router_v2.edge.id
  subnet_id = openstack_networking_subnet_v2.v4.id
}

resource "openstack_networking_router_interface_v2" "v6" {
  router_id = openstack_networking_router_v2.edge.id
  subnet_id = openstack_networking_subnet_v2.v6.id
}

resource "openstack_networking_router_route_v2" "pods" {
  router_id        = openstack_networking_router_interface_v2.v4.router_id
  destination_cidr = "10.244.0.0/24"
  next_hop         = "10.20.0.10"
}

resource "openstack_networking_address_group_v2" "offices" {
  name      = "offices"
  addresses = ["192.0.2.0/24", "198.51.100.${var.step}/32"]
}

resource "openstack_networking_secgroup_v2" "web" {
  name        = "web"
  description = "step ${var.step}"
}

resource "openstack_networking_secgroup_rule_v2" "ssh" {
  security_group_id       = openstack_networking_secgroup_v2.web.id
  direction               = "ingress"
  ethertype               = "IPv4"
  protocol                = "tcp"
  port_range_min          = 22
  port_range_max          = 22
  remote_address_group_id = openstack_networking_address_group_v2.offices.id
}

resource "openstack_networking_port_v2" "web" {
  network_id         = openstack_networking_network_v2.lan.id
  dns_name           = "web${var.step}"
  security_group_ids = [openstack_networking_secgroup_v2.web.id]
  qos_policy_id      = openstack_networking_qos_policy_v2.slow.id
  fixed_ip {
    subnet_id  = openstack_networking_subnet_v2.v4.id
    ip_address = "10.20.0.10"
  }
  allowed_address_pairs { ip_address = "10.244.${var.step}.0/24" }
  extra_dhcp_option {
    name  = "bootfile-name"
    value = "pxelinux.${var.step}"
  }
}

# An address that already has a floating IP cannot get a port forwarding.
resource "openstack_networking_floatingip_v2" "web" {
  pool       = "public"
  port_id    = openstack_networking_port_v2.web.id
  depends_on = [openstack_networking_portforwarding_v2.ssh]
}

resource "openstack_networking_floatingip_v2" "shared" {
  pool = "public"
}

resource "openstack_networking_portforwarding_v2" "ssh" {
  floatingip_id       = openstack_networking_floatingip_v2.shared.id
  protocol            = "tcp"
  external_port       = 2200 + var.step
  internal_port       = 22
  internal_port_id    = openstack_networking_port_v2.web.id
  internal_ip_address = "10.20.0.10"
  depends_on          = [openstack_networking_router_interface_v2.v4]
}

output "imports" {
  value = {
    "openstack_networking_qos_policy_v2.slow"       = openstack_networking_qos_policy_v2.slow.id
    "openstack_networking_addressscope_v2.site"     = openstack_networking_addressscope_v2.site.id
    "openstack_networking_subnetpool_v2.site"       = openstack_networking_subnetpool_v2.site.id
    "openstack_networking_network_v2.lan"           = openstack_networking_network_v2.lan.id
    "openstack_networking_subnet_v2.v4"             = openstack_networking_subnet_v2.v4.id
    "openstack_networking_subnet_v2.v6"             = openstack_networking_subnet_v2.v6.id
    "openstack_networking_rbac_policy_v2.partner"   = openstack_networking_rbac_policy_v2.partner.id
    "openstack_networking_router_v2.edge"           = openstack_networking_router_v2.edge.id
    "openstack_networking_router_interface_v2.v4"   = openstack_networking_router_interface_v2.v4.id
    "openstack_networking_router_interface_v2.v6"   = openstack_networking_router_interface_v2.v6.id
    "openstack_networking_router_route_v2.pods"     = openstack_networking_router_route_v2.pods.id
    "openstack_networking_address_group_v2.offices" = openstack_networking_address_group_v2.offices.id
    "openstack_networking_secgroup_v2.web"          = openstack_networking_secgroup_v2.web.id
    "openstack_networking_secgroup_rule_v2.ssh"     = openstack_networking_secgroup_rule_v2.ssh.id
    "openstack_networking_port_v2.web"              = openstack_networking_port_v2.web.id
    "openstack_networking_floatingip_v2.web"        = openstack_networking_floatingip_v2.web.id
    "openstack_networking_floatingip_v2.shared"     = openstack_networking_floatingip_v2.shared.id
  }
}

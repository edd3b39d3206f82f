# A server in a routed network, with a volume and a floating IP. Step 2 resizes both.

terraform {
  required_providers {
    openstack = { source = "terraform-provider-openstack/openstack" }
  }
}

variable "step" { type = number }

data "openstack_networking_network_v2" "public" { name = "public" }

resource "openstack_networking_network_v2" "shop" { name = "shop-${var.step}" }

resource "openstack_networking_subnet_v2" "shop" {
  network_id = openstack_networking_network_v2.shop.id
  cidr       = "10.77.0.0/24"
}

resource "openstack_networking_router_v2" "shop" {
  name                = "shop-${var.step}"
  external_network_id = data.openstack_networking_network_v2.public.id
}

resource "openstack_networking_router_interface_v2" "shop" {
  router_id = openstack_networking_router_v2.shop.id
  subnet_id = openstack_networking_subnet_v2.shop.id
}

resource "openstack_networking_port_v2" "till" {
  network_id = openstack_networking_network_v2.shop.id
  fixed_ip { subnet_id = openstack_networking_router_interface_v2.shop.subnet_id }
}

resource "openstack_networking_floatingip_v2" "till" {
  pool    = "public"
  port_id = openstack_networking_port_v2.till.id
}

resource "openstack_compute_keypair_v2" "clerk" { name = "clerk" }

resource "openstack_compute_servergroup_v2" "tills" {
  name     = "tills"
  policies = ["soft-anti-affinity"]
}

resource "openstack_compute_instance_v2" "till" {
  name        = "till-${var.step}"
  image_name  = "tiny"
  flavor_name = var.step == 1 ? "m1.nano" : "m1.tiny"
  key_pair    = openstack_compute_keypair_v2.clerk.name
  metadata    = { "step-${var.step}" = "yes" }
  tags        = ["shop", "step-${var.step}"]
  network { port = openstack_networking_port_v2.till.id }
  scheduler_hints { group = openstack_compute_servergroup_v2.tills.id }

  # The provider imports neither of them.
  lifecycle { ignore_changes = [scheduler_hints, network[0].port] }
}

resource "openstack_blockstorage_volume_v3" "sales" {
  name                 = "sales"
  size                 = var.step
  enable_online_resize = true
}

resource "openstack_compute_volume_attach_v2" "sales" {
  instance_id = openstack_compute_instance_v2.till.id
  volume_id   = openstack_blockstorage_volume_v3.sales.id
}

output "imports" {
  value = {
    "openstack_networking_network_v2.shop"     = openstack_networking_network_v2.shop.id
    "openstack_networking_subnet_v2.shop"      = openstack_networking_subnet_v2.shop.id
    "openstack_networking_router_v2.shop"      = openstack_networking_router_v2.shop.id
    "openstack_networking_port_v2.till"        = openstack_networking_port_v2.till.id
    "openstack_networking_floatingip_v2.till"  = openstack_networking_floatingip_v2.till.id
    "openstack_compute_keypair_v2.clerk"       = openstack_compute_keypair_v2.clerk.id
    "openstack_compute_servergroup_v2.tills"   = openstack_compute_servergroup_v2.tills.id
    "openstack_compute_instance_v2.till"       = openstack_compute_instance_v2.till.id
    "openstack_blockstorage_volume_v3.sales"   = openstack_blockstorage_volume_v3.sales.id
    "openstack_compute_volume_attach_v2.sales" = openstack_compute_volume_attach_v2.sales.id
  }
}

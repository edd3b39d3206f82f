# A load balancer behind a router and a floating IP, as Kubernetes has them.

terraform {
  required_providers {
    openstack = { source = "terraform-provider-openstack/openstack" }
  }
}

variable "step" { type = number }
variable "name" { default = "shop" }

data "openstack_networking_network_v2" "public" { name = "public" }

resource "openstack_networking_network_v2" "nodes" {
  name = var.name
}

resource "openstack_networking_subnet_v2" "nodes" {
  network_id = openstack_networking_network_v2.nodes.id
  cidr       = "10.30.0.0/24"
}

resource "openstack_networking_router_v2" "edge" {
  external_network_id = data.openstack_networking_network_v2.public.id
}

resource "openstack_networking_router_interface_v2" "nodes" {
  router_id = openstack_networking_router_v2.edge.id
  subnet_id = openstack_networking_subnet_v2.nodes.id
}

resource "openstack_lb_loadbalancer_v2" "ingress" {
  name          = "ingress-${var.step}"
  vip_subnet_id = openstack_networking_router_interface_v2.nodes.subnet_id
}

resource "openstack_networking_floatingip_v2" "ingress" {
  pool    = "public"
  port_id = openstack_lb_loadbalancer_v2.ingress.vip_port_id
}

resource "openstack_lb_listener_v2" "plain" {
  loadbalancer_id     = openstack_lb_loadbalancer_v2.ingress.id
  protocol            = "HTTP"
  protocol_port       = 80
  timeout_client_data = 10000 * var.step
}

resource "openstack_lb_pool_v2" "nodes" {
  listener_id = openstack_lb_listener_v2.plain.id
  protocol    = "HTTP"
  lb_method   = var.step == 1 ? "SOURCE_IP" : "ROUND_ROBIN"
}

resource "openstack_lb_members_v2" "nodes" {
  pool_id = openstack_lb_pool_v2.nodes.id
  member {
    address       = "10.30.0.1${var.step}"
    protocol_port = 30080
  }
}

resource "openstack_lb_monitor_v2" "nodes" {
  pool_id     = openstack_lb_pool_v2.nodes.id
  type        = "TCP"
  delay       = 5 * var.step
  timeout     = 3
  max_retries = 1
}

resource "openstack_lb_l7policy_v2" "moved" {
  listener_id     = openstack_lb_listener_v2.plain.id
  action          = "REDIRECT_PREFIX"
  redirect_prefix = "https://www${var.step}.shop.example"
}

resource "openstack_lb_l7rule_v2" "moved" {
  l7policy_id  = openstack_lb_l7policy_v2.moved.id
  type         = "HOST_NAME"
  compare_type = "EQUAL_TO"
  value        = "shop.example"
}

output "imports" {
  value = {
    "openstack_networking_network_v2.nodes"          = openstack_networking_network_v2.nodes.id
    "openstack_networking_subnet_v2.nodes"           = openstack_networking_subnet_v2.nodes.id
    "openstack_networking_router_v2.edge"            = openstack_networking_router_v2.edge.id
    "openstack_networking_router_interface_v2.nodes" = openstack_networking_router_interface_v2.nodes.id
    "openstack_lb_loadbalancer_v2.ingress"           = openstack_lb_loadbalancer_v2.ingress.id
    "openstack_networking_floatingip_v2.ingress"     = openstack_networking_floatingip_v2.ingress.id
    "openstack_lb_listener_v2.plain"                 = openstack_lb_listener_v2.plain.id
    "openstack_lb_pool_v2.nodes"                     = openstack_lb_pool_v2.nodes.id
    "openstack_lb_members_v2.nodes"                  = openstack_lb_members_v2.nodes.id
    "openstack_lb_monitor_v2.nodes"                  = openstack_lb_monitor_v2.nodes.id
    "openstack_lb_l7policy_v2.moved"                 = openstack_lb_l7policy_v2.moved.id
  }
}

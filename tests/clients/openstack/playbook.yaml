# The usual resources of a project, created by one of its members.
- hosts: localhost
  gather_facts: false
  collections: [openstack.cloud]
  tasks:
    - network: {name: lan, mtu: 1400}
    - subnet:
        name: lan
        network_name: lan
        cidr: 10.9.0.0/24
        dns_nameservers: [10.9.0.53]
        allocation_pool_start: 10.9.0.10
        allocation_pool_end: 10.9.0.200
        host_routes: [{destination: 10.8.0.0/24, nexthop: 10.9.0.9}]
    - subnet:
        name: lan6
        network_name: lan
        cidr: fd00:9::/64
        ip_version: 6
        ipv6_ra_mode: slaac
        ipv6_address_mode: slaac
    - router: {name: gateway, network: public, interfaces: [lan, lan6]}
    - security_group: {name: web, description: Web servers}
    - security_group_rule:
        security_group: web
        protocol: tcp
        port_range_min: 22
        port_range_max: 22
        remote_ip_prefix: 10.9.0.34/24
    - security_group_rule: {security_group: web, protocol: icmp, remote_group: web}
    - security_group:
        name: database
        security_group_rules:
          - {protocol: tcp, port_range_min: 5432, port_range_max: 5432, remote_group: web}
          # This module needs the full range to come back as null; security_group_rule does not.
          - {protocol: udp, port_range_min: 1, port_range_max: 65535, remote_ip_prefix: 0.0.0.0/0}
          - {direction: egress, ether_type: IPv4}
    - openstack.cloud.port:
        name: spare
        network: lan
        security_groups: [database]
        # The module compares whole pairs, and the API fills in a missing MAC address.
        allowed_address_pairs: [{ip_address: 10.9.0.250, mac_address: "fa:16:3e:00:00:fa"}]
    - keypair: {name: key}
    - server_group: {name: apart, policy: soft-anti-affinity}
    - image: {name: disk, filename: "{{ image_file }}", disk_format: raw, container_format: bare}
    - server:
        name: web
        image: tiny
        flavor: m1.nano
        key_name: key
        network: lan
        security_groups: [web]
        auto_ip: false
        metadata: {role: web}
    - floating_ip: {server: web, network: public, wait: true}
    - volume: {name: data, size: 1}
    - volume_snapshot: {name: empty, volume: data}
    - volume_backup: {name: saved, volume: data}
    - server_volume: {server: web, volume: data}
    - loadbalancer: {name: front, vip_subnet: lan}
    - lb_listener: {name: http, load_balancer: front, protocol: HTTP, protocol_port: 80}
    - lb_pool: {name: web, listener: http, protocol: HTTP}
    - lb_member: {name: first, pool: web, address: 10.9.0.20, protocol_port: 80}
    - lb_health_monitor: {name: up, pool: web, type: HTTP, delay: 5, health_monitor_timeout: 3, max_retries: 2}
    - object_container: {name: files}
    - object: {container: files, name: hello, data: Hello}

"""The default policy rule of each compute permission. The policy file can override them."""

from __future__ import annotations

_BY_RULE = {
    "public": "look",
    "authenticated": "list_extensions get_certificate",
    "admin or reader@project": """
        list_flavors get_flavor list_key_pairs get_key_pair list_security_groups
        list_server_groups get_server_group list_availability_zones get_limits get_quotas get_usage
        list_servers get_server list_server_actions read_by_proxy
    """,
    "admin or member@project": """
        create_key_pair delete_key_pair update_security_groups create_server_group
        delete_server_group create_server update_server delete_server restore_server start_server
        stop_server reboot_server pause_server suspend_server lock_server resize_server
        rebuild_server rescue_server shelve_server create_server_image get_console_output
        open_console update_server_password trigger_crash_dump update_server_metadata
        update_server_tags update_server_security_groups update_server_volumes
        update_server_interfaces change_by_proxy
    """,
    "admin": """
        create_flavor update_flavor delete_flavor update_flavor_access list_hypervisors
        list_services update_services list_aggregates update_aggregates list_usage update_quotas
        migrate_server evacuate_server reset_server get_diagnostics list_migrations
        get_console_token create_external_events mend_drift swap_volume
    """,
}
PERMISSIONS = {
    f"compute:{name}": rule for rule, names in _BY_RULE.items() for name in names.split()
}

"""Volume types and group types, with their extra specs, access lists, encryption and QoS specs."""

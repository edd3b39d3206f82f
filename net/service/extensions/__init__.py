"""Resources that Neutron adds to networks, ports and routers by extensions."""

"""The resources of Neutron's API extensions."""

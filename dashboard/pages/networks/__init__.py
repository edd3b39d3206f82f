"""Networks: their map, their list, public addresses, access rules, and balancers."""

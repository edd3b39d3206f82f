"""Role-based access control without I/O: roles, assignments and access rules."""

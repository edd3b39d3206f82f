"""The volume service's operations. Each function runs in one transaction and knows no HTTP."""

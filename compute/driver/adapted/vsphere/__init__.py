"""Experimental driver for VMware ESXi, standalone or under a vCenter."""

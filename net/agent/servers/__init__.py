"""The daemons of networks and routers, such as dnsmasq and HAProxy. They outlive the agent."""

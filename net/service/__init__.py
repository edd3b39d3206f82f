"""The network service's logic: functions of one `Transaction`, without HTTP.

A function that changes what a host must configure calls `Transaction.touch`. On commit, `hosts`
determines which agents to notify; it computes their desired state from the tables when they sync.
"""

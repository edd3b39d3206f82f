"""Identity and access management: the parts of AWS's IAM and STS that a store needs.

Each storage account has one directory of users, groups, roles and policies (`model`). It is a
single object in the cluster's own account. A change replaces the whole object, on the condition
that nobody else has changed it meanwhile (`store`). So every IAM operation is a pure function on a
directory, and is never half done. Other requests only have to check whether the directory has
changed.

`app` implements AWS's Query protocol (`parameters`, `response`). `operations` lists all operations.
`principals` finds the owner of a key and the owner's rights. `tokens` creates and reads the tokens
of sessions, and `sts` issues them. `web_identity` identifies callers by OpenID Connect.
"""

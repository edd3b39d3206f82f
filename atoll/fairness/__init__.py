"""Fair shares under overload. A *tenant* is an account of the store, or a project of the services.

`shares` decides whose turn it is. `atoll.http.admission` applies that to the store's requests, and
`limiter` to the services' requests, transactions and sagas. `priority` lets a quiet tenant's
request go first in the queues that it meets after its admission.
"""

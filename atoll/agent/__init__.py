"""How the agents of compute, net and volume stay in sync with the control process.

An agent pulls: it reports its state, receives the desired state, and reconciles the two. The
control process only wakes it early, so a lost notification delays a change and never loses it.

    loop.py       the agent's sync loop, and the notification that wakes it
    epoch.py      refuses a control process whose database predates a restore
    revisions.py  incremental transfer of desired state, in pages of bounded size
    liveness.py   how often agents report, and when they count as down
"""

import os

# Tests fork only to run programs, and gRPC's fork handlers would print to their output.
os.environ["GRPC_ENABLE_FORK_SUPPORT"] = "0"

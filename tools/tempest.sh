#!/bin/sh
# Runs OpenStack's tempest against a cloud that is started for it.
#
#   tools/tempest.sh                                       its tests of identity and object storage
#   tools/tempest.sh tempest.api.object_storage.test_acl   some
set -eu
cd "$(dirname "$0")/.."

root=$PWD
version=47.0.0
folder=$root/build/tempest
bin=$folder/bin
[ -x "$bin/tempest" ] || { .venv/bin/python -m venv "$folder" && "$bin/pip" install -q "tempest==$version"; }

data=$(mktemp -d)
trap '"$root/.venv/bin/atoll" down --data "$data" >/dev/null; rm -rf "$data"' EXIT
# Two processes would get the same port.
ports=$(.venv/bin/python -c 'from benchmarks.load import free_port; print(free_port(), free_port())')
store=${ports% *} control=${ports#* }
cat >"$data/realms.conf" <<END
[realm1]
key = of the realm
cluster_name1 = http://127.0.0.1:$store/v1/
END
cat >"$data/atoll.toml" <<END
[placement]
policies = ["gold=1", "silver=1"]
[control]
listen = "127.0.0.1:$control"
[identity]
guesses_per_minute_max = 100000
password_history = 2
lockout_failures = 2
lockout_s = 5
[swift]
sync_realms_file = "$data/realms.conf"
sync_cluster = "//REALM1/NAME1"
END
.venv/bin/atoll up --detach --data "$data" --listen "127.0.0.1:$store" >/dev/null
. "$data/credentials.env"

rm -rf "$folder/workspace"
mkdir "$folder/workspace"
cat >"$folder/workspace/tempest.conf" <<END
[DEFAULT]
log_file = $folder/workspace/tempest.log
[oslo_concurrency]
lock_path = $folder/workspace
[auth]
admin_username = admin
admin_password = $OS_PASSWORD
admin_project_name = admin
admin_domain_name = Default
use_dynamic_credentials = true
tempest_roles = member
[identity]
uri_v3 = $OS_AUTH_URL
auth_version = v3
region = $OS_REGION_NAME
v3_endpoint_type = public
[identity-feature-enabled]
api_v2 = false
api_v3 = true
trust = true
security_compliance = true
access_rules = true
application_credentials = true
domain_specific_drivers = true
project_tags = true
[service_available]
swift = true
nova = false
glance = false
neutron = false
cinder = false
[object-storage]
operator_role = member
reseller_admin_role = ResellerAdmin
[object-storage-feature-enabled]
container_sync = true
discoverability = true
END
cd "$folder/workspace"
"$bin/stestr" --version >/dev/null
cat >.stestr.conf <<END
[DEFAULT]
test_path=$("$bin/python" -c 'import os, tempest; print(os.path.dirname(tempest.__file__))')/test_discover
top_dir=$("$bin/python" -c 'import os, tempest; print(os.path.dirname(os.path.dirname(tempest.__file__)))')
group_regex=([^\.]*\.)*
END
TEMPEST_CONFIG_DIR=$PWD TEMPEST_CONFIG=tempest.conf \
    "$bin/stestr" run --concurrency 2 "${@:-tempest\.api\.(identity|object_storage)}"

"""What the image promises beyond MinIO's behaviour."""

import subprocess

import pytest
import requests
import trustme

from tests.container.servers import PASSWORD, ROOT_KEY, URL, USER, Image, Minio, wait_for
from tests.container.test_setups import POLICY, check_confined, client
from tests.dashboard.walking import Walk, chromium

pytestmark = [pytest.mark.long, pytest.mark.sandbox]

CONSOLE = "http://localhost:9001"


@pytest.fixture
def image(tmp_path):
    return Image(tmp_path)


def test_it_is_small_and_compiled(image):
    assert int(subprocess.check_output(["du", "-sb", image.files]).split()[0]) <= 300e6
    check = ["/opt/atoll/bin/python", "-c", "import atoll; assert atoll.IS_COMPILED"]
    assert image.start(check, {}).wait(60) == 0


@pytest.mark.browser
@pytest.mark.parametrize("uid", [0, 12345])
def test_default_command(image, uid):
    image.uid = uid
    variables = {**ROOT_KEY, "MINIO_DEFAULT_BUCKETS": "ledgers,site:download"}
    with image.running(*image.config["Cmd"], variables=variables):
        assert "`download`" in image.client("mc ls store/ledgers; mc anonymous get store/site")
        image.execute(" ".join(image.config["Healthcheck"]["Test"][1:]))
        orphan = image.execute("(sleep 0.2 & echo $!)").strip()
        wait_for(lambda: orphan not in image.execute("ls /proc").split())
        wait_for(lambda: requests.get(f"{CONSOLE}/dashboard/sign-in", timeout=90).ok)
        if uid:
            upload_in_console()
            assert image.client("mc cat store/ledgers/a.txt") == "hello"
        assert USER in image.execute("atoll status && atoll key list")
        assert PASSWORD not in image.execute("cat /data/.atoll/log/* /proc/[0-9]*/cmdline || true")


def upload_in_console():
    with chromium() as browser:
        walk = Walk(browser, f"{CONSOLE}/", java_script_enabled=False)
        walk.sign_in(USER, PASSWORD)
        walk.open("dashboard/objects")
        walk.go("ledgers")
        walk.page.set_input_files(
            "[type=file]", {"name": "a.txt", "mimeType": "", "buffer": b"hello"}
        )
        walk.press("Upload files")
        walk.go("a.txt")


@pytest.mark.parametrize("uid", [0, 12345])
def test_bitnamis_volume(image, uid):
    image.uid = uid
    (volume := image.folder / "bitnami").mkdir()
    volume.chmod(0o1777)
    with image.running(*image.config["Cmd"]):
        assert USER in image.execute("atoll key list")
    assert (volume / "minio/data/.atoll/cluster.json").exists()
    assert not list((image.folder / "data").iterdir())


def test_https_on_another_port(image):
    certificate, folder = trustme.CA().issue_cert("localhost"), image.folder / "data"
    certificate.cert_chain_pems[0].write_to_path(folder / "public.crt")
    certificate.private_key_pem.write_to_path(folder / "private.key")
    with image.running("server", "/data", "--address=:9443", "--certs-dir=/data", url=None):
        wait_for((folder / ".atoll").exists)
        image.execute("mc ready local && curl -fk https://127.0.0.1:9443/minio/health/live")


def test_the_command_of_minios_chart(image):
    (image.folder / "data" / "certs").mkdir()  # the chart names it even without TLS
    flags = "-S /data/certs/ --address :9000 --console-address :9001"
    image.config = {**image.config, "Entrypoint": ["/bin/sh", "-ce"]}
    with image.running(f"/usr/bin/docker-entrypoint.sh minio server /data {flags}"):
        image.client("mc mb store/ledgers")


@pytest.mark.parametrize("uid", [0, 12345])
def test_an_init_script_runs_in_the_servers_container(image, uid):
    image.uid = uid
    (image.folder / "tmp").mkdir()  # mc keeps its aliases there
    (image.folder / "tmp").chmod(0o1777)
    with image.running(*image.config["Cmd"]):
        script = f"""
            mc alias set s {URL} {USER} {PASSWORD}
            mc mb --ignore-existing s/uploads s/assets
            mc anonymous set download s/assets
            echo '{POLICY}' > /tmp/policy.json
            mc admin user add s web web-secret
            mc admin policy create s uploads /tmp/policy.json
            mc admin policy attach s uploads --user web
            atoll bucket set uploads --keep-deleted 7d
            mc ls s
        """
        assert image.execute(script * 2).split()[-1] == "uploads/"
        check_confined(client("web", "web-secret"))
        assert requests.get(f"{URL}/assets", timeout=60).ok
        assert requests.get(f"{URL}/uploads", timeout=60).status_code == 403
        assert "Keep deleted  7d" in image.execute("atoll bucket show uploads")


def test_refusals(image, tmp_path, capfd):
    assert image.start(image.config["Cmd"], {}).wait(60) == 2
    assert "no default password" in capfd.readouterr().err
    (tmp_path / "data").rmdir()
    with Minio(tmp_path).running():
        pass
    before = {path: path.stat().st_ctime_ns for path in tmp_path.glob("data/**/*")}
    assert image.start(image.config["Cmd"], ROOT_KEY).wait(60) == 2
    assert "atoll import run" in capfd.readouterr().err
    assert {path: path.stat().st_ctime_ns for path in tmp_path.glob("data/**/*")} == before

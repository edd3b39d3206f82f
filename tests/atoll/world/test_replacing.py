"""Commands and a node's processes may replace the same file at once."""

from concurrent.futures import ThreadPoolExecutor

from atoll.world.real import RealDisk


def test_concurrent_replacements_succeed_and_never_mix(tmp_path):
    def replace_often(data):
        for _ in range(25):
            RealDisk().replace(path, data)
            assert path.read_bytes() in contents

    path, contents = tmp_path / "file", [bytes([n]) * n * 1000 for n in range(1, 5)]
    (tmp_path / "file.new").write_bytes(b"left by a crash" * 1000)
    with ThreadPoolExecutor(len(contents)) as pool:
        list(pool.map(replace_often, contents))
    assert list(tmp_path.iterdir()) == [path]

"""What cffi builds from native/src/kernels.h."""

from collections.abc import Sequence
from typing import TypeAlias

from cffi import FFI

_Pointer: TypeAlias = FFI.CData | bytes
_Pointers: TypeAlias = FFI.CData | Sequence[FFI.CData]

class _Library:
    LEVEL_PORTABLE: int
    LEVEL_AVX2: int
    LEVEL_AVX512: int
    LEVEL_COUNT: int
    CRC_32: int
    CRC_32C: int
    CRC_64NVME: int
    CRC_KIND_COUNT: int
    RS_FRAGMENTS_MAX: int

    VOLUME_BLOCK_BYTES: int
    VOLUME_SEGMENT_BLOCKS: int
    VOLUME_PAGE_WORDS: int
    VOLUME_SKIP_COVERED: int
    VOLUME_SKIP_LEAVES: int
    VOLUME_SKIP_STORED: int
    VOLUME_HEIGHT: int
    VOLUME_ENTRY_BYTES: int
    VOLUME_LAG_MAX: int
    VOLUME_DATA: int
    VOLUME_ZEROES: int
    VOLUME_PAGE: int
    VOLUME_START: int
    VOLUME_NOTE: int
    VOLUME_SYNC_ENTRIES: int
    VOLUME_SERVE_BYTES: int
    VOLUME_IDLE: int
    VOLUME_OTHER: int
    VOLUME_BLOCKED: int
    VOLUME_GONE: int
    VOLUME_FAILED: int
    VOLUME_THROTTLED: int
    VOLUME_OP_READ: int
    VOLUME_OP_WRITE: int
    VOLUME_OP_FLUSH: int
    VOLUME_OP_TRIM: int
    VOLUME_LATENCIES: int
    HANDSHAKE_READS: int

    def kernels_init(self) -> None: ...
    def kernels_best_level(self) -> int: ...
    def rs_dot_products(
        self,
        level: int,
        matrix: _Pointer,
        source_count: int,
        sources: _Pointers,
        output_count: int,
        outputs: _Pointers,
        length: int,
    ) -> None: ...
    def crc_update(self, level: int, kind: int, crc: int, data: _Pointer, length: int) -> int: ...
    def crc_combine(self, kind: int, first: int, second: int, second_length: int) -> int: ...
    def tls_context_new(
        self, certificate: object, key: object, authority: object, error: FFI.CData
    ) -> FFI.CData: ...
    def tls_context_free(self, context: FFI.CData) -> None: ...
    def connection_new(self, socket: int) -> FFI.CData: ...
    def connection_detach(self, connection: FFI.CData) -> None: ...
    def connection_free(self, connection: FFI.CData) -> None: ...
    def connection_error(self, connection: FFI.CData) -> FFI.CData: ...
    def connection_handshake(
        self, connection: FFI.CData, context: FFI.CData, is_server: int
    ) -> int: ...
    def connection_send(self, connection: FFI.CData, data: _Pointer, length: int) -> int: ...
    def connection_receive(self, connection: FFI.CData, data: FFI.CData, capacity: int) -> int: ...
    def connection_has_input(self, connection: FFI.CData) -> int: ...
    def volume_limits_set_time(self, limits: FFI.CData, now_s: float) -> None: ...
    def volume_limits_delay(
        self, limits: FFI.CData, now_s: float, is_write: int, requests: int, size_bytes: int
    ) -> float: ...
    def volume_limits_charge(
        self, limits: FFI.CData, now_s: float, is_write: int, requests: int, size_bytes: int
    ) -> None: ...
    def volume_count(
        self, counters: FFI.CData, operation: int, requests: int, size_bytes: int, latency_us: int
    ) -> None: ...
    def volume_verify(self, level: int, data: _Pointer, places: _Pointer, count: int) -> int: ...
    def volume_write_entries(
        self,
        level: int,
        entries: _Pointer,
        key: int,
        segment: int,
        index: int,
        kind: int,
        address: int,
        block: int,
        lag: int,
        data: _Pointer,
        count: int,
        places: _Pointer,
    ) -> None: ...
    def volume_write_mark(
        self,
        level: int,
        entry: _Pointer,
        key: int,
        index: int,
        kind: int,
        address: int,
        count: int,
        lag: int,
    ) -> None: ...
    def kernels_have_sha256(self) -> int: ...
    def md5_blocks(
        self, level: int, count: int, states: _Pointers, data: _Pointers, blocks: int
    ) -> None: ...
    def volume_read_entries(
        self,
        level: int,
        entries: _Pointer,
        key: int,
        segment: int,
        first: int,
        count: int,
        opened: FFI.CData,
    ) -> None: ...
    def volume_mark(
        self,
        segments: _Pointer,
        segment_count: int,
        used: _Pointer,
        places: _Pointer,
        count: int,
    ) -> int: ...
    def volume_map_new(self, root: int) -> FFI.CData: ...
    def volume_map_copy(self, page_map: FFI.CData) -> FFI.CData: ...
    def volume_map_free(self, page_map: FFI.CData) -> None: ...
    def volume_map_is_stored(self, page_map: FFI.CData) -> int: ...
    def volume_map_root(self, page_map: FFI.CData) -> int: ...
    def volume_map_pages(self, page_map: FFI.CData, unstored: int) -> int: ...
    def volume_map_gap(
        self, page_map: FFI.CData, address: int, count: int, clears: int, gap: FFI.CData
    ) -> int: ...
    def volume_map_load(self, page_map: FFI.CData, gap: FFI.CData, page: _Pointer) -> int: ...
    def volume_map_read(
        self, page_map: FFI.CData, address: int, count: int, places: _Pointer
    ) -> int: ...
    def volume_map_write(
        self, page_map: FFI.CData, address: int, count: int, places: _Pointer
    ) -> int: ...
    def volume_map_clear(self, page_map: FFI.CData, address: int, count: int) -> int: ...
    def volume_map_apply(
        self, page_map: FFI.CData, entries: FFI.CData, count: int, skips: int
    ) -> int: ...
    def volume_map_bytes(self, page_map: FFI.CData) -> int: ...
    def volume_map_gaps(
        self,
        page_map: FFI.CData,
        address: int,
        count: int,
        skips: int,
        gaps: FFI.CData,
        capacity: int,
    ) -> int: ...
    def volume_map_load_all(
        self, page_map: FFI.CData, gaps: FFI.CData, count: int, pages: _Pointer, keeps: int
    ) -> int: ...
    def volume_map_rebase(self, page_map: FFI.CData, stored: FFI.CData) -> None: ...
    def volume_map_store(
        self, level: int, page_map: FFI.CData, segment: int, block: int, room: int, pages: _Pointer
    ) -> int: ...
    def volume_map_shrink(self, page_map: FFI.CData) -> None: ...
    def connection_move(self, connection: FFI.CData, duplicate: int) -> FFI.CData: ...
    def block_serve(self, connection: FFI.CData, folder: bytes, idle_s: int) -> None: ...
    def block_path_key(self, path: FFI.CData) -> int: ...
    def block_close(self, cache: FFI.CData, size: int, key: int) -> None: ...
    def block_close_all(self, cache: FFI.CData, size: int) -> None: ...
    def block_channel_connect(self, channel: FFI.CData, connection: FFI.CData) -> int: ...
    def block_channel_disconnect(self, channel: FFI.CData) -> None: ...
    def block_client_send(self, client: FFI.CData) -> None: ...
    def block_client_receive(self, client: FFI.CData) -> None: ...
    def block_table_add(self, table: FFI.CData, location: FFI.CData) -> None: ...
    def block_table_remove(self, table: FFI.CData, location: FFI.CData) -> None: ...
    def block_queue_new(self) -> FFI.CData: ...
    def block_queue_close(self, queue: FFI.CData) -> None: ...
    def block_queue_take(self, queue: FFI.CData) -> FFI.CData: ...
    def block_read_age_us(self, read: FFI.CData) -> int: ...
    def block_read_free(self, read: FFI.CData) -> None: ...
    def block_read_cached(
        self, table: FFI.CData, places: FFI.CData, count: int, data: FFI.CData
    ) -> int: ...
    def block_read_start(
        self,
        queue: FFI.CData,
        table: FFI.CData,
        tag: tuple[int, ...],
        places: FFI.CData,
        count: int,
    ) -> int: ...
    def volume_round(
        self,
        level: int,
        fronts: list[FFI.CData],
        served_bytes: FFI.CData,
        count: int,
        threads: int,
        budget_us: int,
        interrupt: int,
    ) -> None: ...
    def volume_answer_reads(self, front: FFI.CData) -> None: ...
    def volume_serve(self, level: int, front: FFI.CData, budget_us: int) -> int: ...

ffi: FFI
lib: _Library

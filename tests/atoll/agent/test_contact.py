"""An outage of the broker or the database does not count as the silence of agents."""

from atoll.agent.contact import OUTAGE_S_MAX, RECOVERY_S, Contact


def excused_s(probes, now_s):
    clock = iter([*probes, now_s])
    contact = Contact(clock.__next__)
    for _ in probes:
        contact.record_probe()
    return contact.excused_ms() / 1000


def test_silence_is_excused_from_an_outage_until_agents_have_reported():
    assert excused_s([], 100) == excused_s([0, 3], 6) == 0
    assert excused_s([0, 3], 43) == 40
    recovered = 43 + int(RECOVERY_S)
    assert excused_s([0, 3, *range(43, recovered)], recovered) == recovered - 3
    assert excused_s([0, 3, *range(43, recovered)], recovered + 1) == 0
    assert excused_s([0, 10, 20], 30) == 30, "no agent had the time to report in between"
    assert excused_s([0, *range(10, 50)], 60) == 11
    assert excused_s([0], 10_000) == OUTAGE_S_MAX


def test_the_pause_before_a_takeover_is_excused_until_agents_have_reported():
    contact = Contact(iter([100, 103, 101 + RECOVERY_S]).__next__)
    contact.record_pause(17)
    assert [contact.excused_ms(), contact.excused_ms()] == [20_000, 0]

"""Lets CI run a sample of large sweeps; `make test-long` runs them whole.

    @pytest.mark.sample(seed=[0, 1])
    @pytest.mark.parametrize("seed", range(20))

marks the cases of all other seeds `long`. The parameter may also be a fixture's, as `database_url`.
"""

import pytest

EXAMPLES_DIVISOR = 3
EXAMPLES_MIN = 15


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--few-examples",
        action="store_true",
        help="give each Hypothesis test a third of its examples, the same ones in each run",
    )


def pytest_configure(config: pytest.Config) -> None:
    if config.getoption("few_examples"):
        config.pluginmanager.register(_FewExamples())


def pytest_itemcollected(item: pytest.Function) -> None:
    for marker in item.iter_markers("sample"):
        if any(item.callspec.params[name] not in kept for name, kept in marker.kwargs.items()):
            item.add_marker("long")


class _FewExamples:
    """Hypothesis has no public way to scale explicit settings, or to skip its scan of sources."""

    def __init__(self) -> None:
        from hypothesis import settings

        settings.load_profile("ci")  # seeded, and without limits on wall time
        # It would parse every loaded module for constants to draw: ten seconds in each worker.
        pytest.MonkeyPatch().setattr(
            "hypothesis.internal.conjecture.providers.is_local_module_file", lambda _path: False
        )

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        from hypothesis import HealthCheck, is_hypothesis_test, settings

        for test in filter(is_hypothesis_test, {item.function for item in session.items}):
            whole = test._hypothesis_internal_use_settings
            count = max(whole.max_examples // EXAMPLES_DIVISOR, EXAMPLES_MIN)
            count = min(count, whole.max_examples)
            test._hypothesis_internal_use_settings = settings(
                whole,
                max_examples=count,
                suppress_health_check={*whole.suppress_health_check, HealthCheck.too_slow},
            )

"""Grants, inheritance, groups and implied roles: fast answers against a slow, plain reading."""

from hypothesis import given
from hypothesis import strategies as st

from identity.rbac.assignments import Assignment, Lookups, expand
from identity.rbac.roles import Grant, granted_on, with_implied

# A tree: domain D, projects p1 > p2 > p3 and p4 in it.
PARENT = {"pp2": "pp1", "pp3": "pp2", "pp1": "dD", "pp4": "dD"}
PLACES = ("dD", "pp1", "pp2", "pp3", "pp4")
MEMBERS = {"g1": ("ann", "bob"), "g2": ("bob",)}
ROLES = ("r1", "r2", "r3", "r4")

IMPLIED = st.dictionaries(st.sampled_from(ROLES), st.sets(st.sampled_from(ROLES)))
GRANTS = st.lists(
    st.builds(Grant, st.sampled_from(ROLES), st.sampled_from(PLACES), st.booleans()), max_size=6
)
GIVEN = st.lists(st.tuples(GRANTS, st.sampled_from(("ann", "bob", "g1", "g2"))), max_size=4)


def above(place: str) -> tuple[str, ...]:
    found = []
    while place in PARENT:
        place = PARENT[place]
        found.append(place)
    return tuple(found)


def below(place: str) -> list[str]:
    return [one for one in PLACES if place in above(one)]


def implied_closure(roles: set[str], implied: dict[str, set[str]]) -> set[str]:
    while more := {new for role in roles for new in implied.get(role, ())} - roles:
        roles = roles | more
    return roles


@given(GRANTS, st.sampled_from(PLACES))
def test_a_grant_holds_on_its_place_or_below(grants: list[Grant], place: str) -> None:
    expected = {
        one.role_id
        for one in grants
        if (one.target in above(place) and one.is_inherited)
        or (one.target == place and not one.is_inherited)
    }
    assert granted_on(grants, place, above(place)) == expected


@given(st.sets(st.sampled_from(ROLES)), IMPLIED)
def test_implied_roles_in_chains_and_circles(roles: set[str], implied: dict[str, set[str]]) -> None:
    found = with_implied(roles, lambda role: implied.get(role, ()))
    assert found == implied_closure(roles, implied)


@given(GIVEN, IMPLIED)
def test_the_list_of_effective_assignments_is_what_tokens_have(
    given_grants: list[tuple[list[Grant], str]], implied: dict[str, set[str]]
) -> None:
    """Two ways to the same truth: unfolding all, or asking for one user on one place."""
    assignments = [
        Assignment(
            one.role_id,
            one.target,
            "" if actor in MEMBERS else actor,
            actor if actor in MEMBERS else "",
            one.is_inherited,
        )
        for grants, actor in given_grants
        for one in grants
    ]

    def implied_by(role: str) -> list[str]:
        return sorted(implied.get(role, ()))

    unfolded = expand(assignments, Lookups(lambda group: MEMBERS[group], below, implied_by))
    assert len(set(unfolded)) == len(unfolded)
    for user in ("ann", "bob"):
        actors = {user, *(group for group, members in MEMBERS.items() if user in members)}
        held = [one for grants, actor in given_grants if actor in actors for one in grants]
        for place in PLACES:
            listed = {one.role_id for one in unfolded if (one.user_id, one.target) == (user, place)}
            assert listed == with_implied(granted_on(held, place, above(place)), implied_by)


def test_an_unfolded_assignment_says_where_it_comes_from() -> None:
    given_one = Assignment("r1", "dD", group_id="g2", is_inherited=True)
    facts = Lookups(lambda group: MEMBERS[group], lambda _: ["pp4"], {"r1": ["r2"], "r2": []}.get)  # type: ignore[arg-type]
    assert expand([given_one], facts) == [
        Assignment("r1", "pp4", "bob", by_group="g2", by_target="dD"),
        Assignment("r2", "pp4", "bob", by_group="g2", by_target="dD", by_role="r1"),
    ]

"""A stack's definition: its template with parameter values, conditions and dependencies."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import cached_property
from graphlib import CycleError, TopologicalSorter
from itertools import chain
from typing import Any, Final, Protocol, TypedDict

from orchestration.errors import RequestLimitExceeded, StackValidationFailed, at
from orchestration.template.assertions import check_rule, rule_functions
from orchestration.template.aws import with_dynamic_references
from orchestration.template.evaluator import Evaluator, expect
from orchestration.template.hot import evaluate_condition
from orchestration.template.limits import Budget, check, measure
from orchestration.template.parameters import read_list, values_of
from orchestration.template.rules import Rules, as_registry, nested_rules
from orchestration.template.secrecy import redacting
from orchestration.template.template import Output, Resource, Template, parse
from orchestration.template.values import ABSENT, UNKNOWN, conceal, derived
from storage.auth.account_ids import account_id

NESTED_CHARACTERS_MAX: Final = 2**20
"""Total size of the files that one template uses as resource types."""


class AwsInputs(TypedDict, total=False):
    """What CloudFormation's API adds to a stack's inputs. The keys are the stored format.

    Attributes:
        has_aws_ids: whether the pseudo parameters and zones are AWS's. Stacks of Heat's API and of
            earlier releases keep OpenStack's, because a change would replace their resources.
        uses_ec2: whether instances, volumes, groups and addresses have EC2's ids, likewise.
        checks_users: whether IAM users need a capability, unlike in stacks of earlier releases.
        region: the region's alias with which the stack was created, if any.
        tags: the stack's tags, which its resources get too.
        resolved: SSM-typed parameter, or dynamic reference → its value when the request came.
        described: AWS-specific parameter → the attributes of each of its values, for `Rules`.
        denied: resource → the actions that the stack policy denies, "update" and "replace".
        deletes_new: whether a rollback deletes new resources despite the policy Retain.
        imports_existing: whether a new resource with the policy Retain takes over an existing one
            of its name.
    """

    has_aws_ids: bool
    uses_ec2: bool
    region: str
    checks_users: bool
    tags: Mapping[str, str]
    capabilities: Sequence[str]
    resolved: Mapping[str, str]
    described: Mapping[str, Sequence[Mapping[str, str]]]
    denied: Mapping[str, Sequence[str]]
    deletes_new: bool
    imports_existing: bool


@dataclass(frozen=True, kw_only=True)
class StackInputs:
    """What the user submits for a stack. The field names are the stored format.

    Attributes:
        template: the template's text, or its parsed JSON.
        files: name → content, for `get_file` and nested templates.
        defaults: the environment's `parameter_defaults`.
        types: the environment's `resource_registry`: type → another type, or a template file.
        things: resource name → the `id` and `memory` of a physical resource to adopt.
        is_lenient: whether an earlier release accepted it, ignoring what it did not support.
        deletes_on_failure: whether a failed creation deletes the stack instead of rolling back.
        rules: hooks and restricted actions.
        restored: while a snapshot is restored, path of a resource → its data in the snapshot.
        aws: None unless the stack was created or updated through CloudFormation's API.
    """

    template: str | Mapping[str, Any]
    files: Mapping[str, str] = field(default_factory=dict)
    parameters: Mapping[str, Any] = field(default_factory=dict)
    defaults: Mapping[str, Any] = field(default_factory=dict)
    types: Mapping[str, str] = field(default_factory=dict)
    things: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    is_lenient: bool = False
    deletes_on_failure: bool = False
    rules: Rules = field(default_factory=dict)
    restored: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    aws: AwsInputs | None = None

    @property
    def registry(self) -> dict[str, Any]:
        """The `resource_registry` of an environment with these types and rules."""
        return {**self.types, "resources": as_registry(self.rules)}

    @property
    def lasting_aws(self) -> AwsInputs | None:
        """`aws` without `denied`, which covers only one update of one stack."""
        if self.aws is None:
            return None
        aws = self.aws.copy()
        aws.pop("denied", None)
        return aws

    def below(self, name: str) -> StackInputs:
        """Return what the nested stack of a resource inherits, with paths relative to it."""
        if self.aws and "denied" in self.aws:
            return replace(self, aws=self.lasting_aws).below(name)
        if not (self.rules or self.restored):
            return self
        prefix = f"{name}/"
        restored = {
            path.removeprefix(prefix): data
            for path, data in self.restored.items()
            if path.startswith(prefix)
        }
        return replace(self, rules=nested_rules(self.rules, name), restored=restored)

    @cached_property
    def _parsed(self) -> dict[str, Template]:
        return {}

    def template_in(self, name: str) -> Template:
        """Return the template in one of the files; each is parsed only once.

        Raises:
            StackValidationFailed: the file is not a template, or the size limit is exceeded.
        """
        if name not in self._parsed:
            if sum(len(self.files[one]) for one in (name, *self._parsed)) > NESTED_CHARACTERS_MAX:
                raise RequestLimitExceeded(
                    f"Nested templates have more than {NESTED_CHARACTERS_MAX} characters together."
                )
            self._parsed[name] = parse(self.files[name])
        return self._parsed[name]

    def concealing(self, template: Template) -> StackInputs:
        """Return a copy with the values of the template's hidden parameters marked secret."""
        hidden = {name for name, one in template.parameters.items() if one.is_hidden}

        def marked(values: Mapping[str, Any]) -> dict[str, Any]:
            return {name: conceal(one) if name in hidden else one for name, one in values.items()}

        return replace(self, parameters=marked(self.parameters), defaults=marked(self.defaults))


EMPTY_STACK = StackInputs(template={"heat_template_version": "2021-04-16"})
"""The inputs of an empty stack, to which a deletion converges."""


@dataclass(frozen=True, kw_only=True)
class StackIdentity:
    """The identity of a stack, from which the pseudo parameters are derived."""

    name: str
    id: str
    project_id: str
    region: str = ""

    @property
    def arn(self) -> str:
        """The stack's ARN, which is its id in CloudFormation's API."""
        return f"arn:openstack:heat::{self.project_id}:stacks/{self.name}/{self.id}"

    @property
    def aws_arn(self) -> str:
        """The ARN in AWS's form, which stacks of CloudFormation's API have instead."""
        account = account_id(self.project_id)
        return f"arn:aws:cloudformation:{self.region}:{account}:stack/{self.name}/{self.id}"


class ResourceValues(Protocol):
    """Supplies the values of `get_resource` and `get_attr` to the evaluator."""

    def reference(self, name: str) -> Any:
        """Return a resource's reference, usually its id; UNKNOWN until it exists."""

    def attribute(self, name: str, attribute: str) -> Any:
        """Return one attribute of a resource, or all of them; UNKNOWN until it exists."""


class UnknownResources:
    """`ResourceValues` for evaluating a template before any resource exists."""

    def reference(self, _name: str) -> Any:
        """Return UNKNOWN."""
        return UNKNOWN

    def attribute(self, _name: str, _attribute: str) -> Any:
        """Return UNKNOWN."""
        return UNKNOWN


class StackDefinition:
    """A parsed template with its parameter values, conditions and dependencies.

    Attributes:
        inputs: the user's inputs, with hidden values marked.
        aws: the inputs' `aws`, or nothing.
        budget: limits the cost of evaluating the template.
        values: parameter name → value.
        resources: the resources whose conditions are true.
        dependencies: resource name → the resources that must be complete before it.
    """

    def __init__(
        self,
        inputs: StackInputs,
        identity: StackIdentity,
        imported: Callable[[str], Any] | None = None,
    ) -> None:
        """Parse and check the inputs; `imported` looks up another stack's export by name.

        Raises:
            StackValidationFailed: the template or a parameter is invalid.
        """
        self.template: Template = parse(inputs.template)
        self.inputs = inputs.concealing(self.template)
        self.identity = identity
        self.budget = Budget()
        declared = self.template.parameters
        self.values = values_of(declared, inputs.parameters, inputs.defaults, self.budget)
        self._imported = imported
        self.aws: AwsInputs = inputs.aws or {}
        self._conditions: dict[str, bool] = {}
        for name in self.template.conditions:
            self.condition(name)
        every = self.template.resources
        self.resources = {
            name: one
            for name, one in every.items()
            if self._is_true(one.condition, "resources", name)
        }
        outputs = self.template.outputs.items()
        self._outputs = {
            name: one for name, one in outputs if self._is_true(one.condition, "outputs", name)
        }
        self.dependencies = {name: self._needs(one) for name, one in self.resources.items()}
        try:
            TopologicalSorter(self.dependencies).prepare()
        except CycleError as error:
            ring = " → ".join(error.args[1])
            raise StackValidationFailed(f"Circular Dependency Found: {ring}") from error

    def follow(self, follows: Callable[[str], Sequence[str]]) -> None:
        """Add implicit dependencies, such as a port's on subnets, unless they would form a cycle.

        Args:
            follows: returns the resource types that a type implicitly depends on.
        """
        # Bit sets with one bit for each resource: its transitive dependencies, and itself.
        bits = {name: 1 << index for index, name in enumerate(self.resources)}
        reach = dict(bits)
        for name in self.order():
            for other in self.dependencies[name]:
                reach[name] |= reach[other]
        for name, resource in self.resources.items():
            types, gained = follows(resource.type), 0
            for other, candidate in self.resources.items() if types else ():
                if candidate.type in types and not reach[other] & bits[name]:
                    self.dependencies[name].add(other)
                    gained |= reach[other]
            for other in reach if gained else ():
                if reach[other] & bits[name]:
                    reach[other] |= gained

    def order(self) -> list[str]:
        """Return the resource names in dependency order."""
        return list(TopologicalSorter(self.dependencies).static_order())

    def properties(self, name: str, resolver: ResourceValues) -> dict[str, Any]:
        """Evaluate a resource's properties."""
        return self._mapping(name, "properties", _Scope(self, resolver))

    def check_rules(self) -> None:
        """Check the assertions of the section `Rules`."""
        functions = rule_functions(self.template.parameters, self.aws.get("described", {}))
        for name, rule in self.template.assertions.items():
            with self._evaluating(None, "Rules", name) as evaluate:
                check_rule(replace(evaluate, functions=functions), rule)

    def from_ssm(self, name: Any) -> Any:
        """Return the value that an SSM parameter had when the request came."""
        try:
            value = UNKNOWN if name is UNKNOWN else self.aws.get("resolved", {})[name]
        except KeyError as error:
            raise StackValidationFailed(
                f"The SSM parameter {name} was not read. Use CloudFormation's API, and a name that "
                "depends on no resource."
            ) from error
        self.budget.spend(*measure(value))
        return value

    def metadata(self, name: str, resolver: ResourceValues) -> dict[str, Any]:
        """Evaluate a resource's metadata."""
        return self._mapping(name, "metadata", _Scope(self, resolver))

    def policy(self, name: str, word: str, expression: Any) -> Any:
        """Return the value of a resource's policy, which cannot depend on any resource."""
        with self._evaluating(UnknownResources(), "resources", name, word) as evaluate:
            value = check(evaluate(expression))
        return None if value is ABSENT else value

    def outputs(self) -> dict[str, Output]:
        """Return the outputs whose conditions are true."""
        return self._outputs

    def output(self, name: str, resolver: ResourceValues) -> Any:
        """Return the value of an output."""
        with self._evaluating(resolver, "outputs", name, "value") as evaluate:
            value = check(evaluate(self.template.outputs[name].value))
        return None if value is ABSENT else value

    def export(self, name: str) -> str:
        """Return the name under which an output is exported; empty if it is not."""
        written = self.template.outputs[name].export
        if written is None:
            return ""
        with self._evaluating(UnknownResources(), "outputs", name, "Export", "Name") as evaluate:
            return str(evaluate(written))

    def referenced(self, output: str) -> set[str]:
        """Return the names of the resources that an output refers to."""
        scope = _Scope(self, UnknownResources())
        with self._evaluating(scope, "outputs", output, "value") as evaluate:
            evaluate(self.template.outputs[output].value)
        return scope.referenced

    def pseudo_parameters(self) -> dict[str, Any]:
        """Return the pseudo parameters, such as `OS::stack_name` or `AWS::Region`."""
        identity = self.identity
        if self.template.is_hot:
            return {
                "OS::stack_name": identity.name,
                "OS::stack_id": identity.id,
                "OS::project_id": identity.project_id,
            }
        is_aws = self.aws.get("has_aws_ids")
        return {
            "AWS::StackName": identity.name,
            "AWS::StackId": identity.aws_arn if is_aws else identity.arn,
            "AWS::Region": self.aws.get("region") or identity.region,
            "AWS::AccountId": account_id(identity.project_id) if is_aws else identity.project_id,
            "AWS::Partition": "aws",
            "AWS::URLSuffix": "amazonaws.com",
            "AWS::NoValue": ABSENT,
            "AWS::NotificationARNs": [],
        }

    def imported(self, name: str) -> Any:
        """Return the value of another stack's export."""
        if self._imported is None:
            raise StackValidationFailed(f"No export named {name} found.")
        return self._imported(name)

    def condition(self, name: str) -> bool:
        """Evaluate a named condition."""
        if name not in self.template.conditions:
            raise StackValidationFailed(f'Invalid condition "{name}"')
        if name not in self._conditions:
            self._conditions[name] = False  # ends the recursion if the condition refers to itself
            with self.budget, self._evaluating(None, "conditions", name) as evaluate:
                self._conditions[name] = evaluate_condition(
                    evaluate, self.template.conditions[name]
                )
        return self._conditions[name]

    def _is_true(self, condition: Any, section: str, name: str) -> bool:
        if condition is None:
            return True
        with self._evaluating(None, section, name, "condition") as evaluate:
            return evaluate_condition(evaluate, condition)

    @contextmanager
    def _evaluating(
        self, resolver: ResourceValues | _Scope | None, *path: str
    ) -> Iterator[Evaluator]:
        """Evaluate one part of the template; errors get its path, and have secrets redacted."""
        scope = resolver if isinstance(resolver, _Scope) else _Scope(self, resolver)
        evaluate = Evaluator(self.template.functions, scope, self.budget)
        names = chain(self.template.resources, self.template.parameters)
        with (
            self.budget.part(path),
            at(*path),
            redacting(evaluate.results, self.values, names=names),
        ):
            yield evaluate

    def _mapping(self, name: str, part: str, scope: _Scope) -> dict[str, Any]:
        """Evaluate a resource's properties or metadata, and check that the result is a mapping."""
        word = part if self.template.is_hot else part.capitalize()
        with self._evaluating(scope, "resources", name, word) as evaluate:
            mapping = check(evaluate(getattr(self.resources[name], part)))
            expect(isinstance(mapping, dict), "it must be a mapping")
            if part == "properties" and self.aws.get("has_aws_ids"):
                mapping = with_dynamic_references(mapping, self.from_ssm)
        return dict(mapping)

    def _needs(self, resource: Resource) -> set[str]:
        """Return a resource's explicit dependencies, from its expressions and `depends_on`."""
        scope = _Scope(self, UnknownResources())
        self._mapping(resource.name, "properties", scope)
        self._mapping(resource.name, "metadata", scope)
        with at("resources", resource.name):
            self.budget.spend(len(resource.depends_on))
            for name in resource.depends_on:
                if name not in self.template.resources:
                    raise StackValidationFailed(f'The specified reference "{name}" is incorrect.')
        return (scope.referenced | set(resource.depends_on)) & self.resources.keys()


class _Scope:
    """Implements `evaluator.Scope`, and records which resources an expression refers to."""

    def __init__(self, definition: StackDefinition, resolver: ResourceValues | None) -> None:
        """Resolve resources through `resolver`, which is None in conditions."""
        self._definition = definition
        self._resolver = resolver
        self.referenced: set[str] = set()

    def parameter(self, name: str) -> Any:
        if name in self._definition.values:
            value, declared = (
                self._definition.values[name],
                self._definition.template.parameters[name],
            )
            if not declared.is_from_ssm:
                return value
            text = self._definition.from_ssm(value)
            return derived(
                read_list(text) if declared.is_list and text is not UNKNOWN else text, value
            )
        pseudo = self._definition.pseudo_parameters()
        if name not in pseudo:
            raise StackValidationFailed(f"The Parameter ({name}) was not defined in template.")
        return pseudo[name]

    def has_resource(self, name: str) -> bool:
        return name in self._definition.template.resources

    def reference(self, name: str) -> Any:
        return self._values_for(name).reference(name)

    def attribute(self, name: str, attribute: str) -> Any:
        return self._values_for(name).attribute(name, attribute)

    def condition(self, name: str) -> bool:
        return self._definition.condition(name)

    def mapping(self, name: str) -> Mapping[str, Any]:
        mapping = self._definition.template.mappings.get(name)
        if not isinstance(mapping, dict):
            raise StackValidationFailed(f"There is no mapping {name!r}")
        return mapping

    def file(self, name: str) -> str:
        if name not in self._definition.inputs.files:
            raise StackValidationFailed(f'No content found in the "files" section for {name}')
        return self._definition.inputs.files[name]

    def imported(self, name: str) -> Any:
        return self._definition.imported(name)

    def _values_for(self, name: str) -> ResourceValues:
        if self._resolver is None:
            raise StackValidationFailed("Conditions cannot refer to resources")
        if name not in self._definition.template.resources:
            raise StackValidationFailed(f'The specified reference "{name}" is incorrect.')
        if name not in self._definition.resources:
            raise StackValidationFailed(f'"{name}" does not exist, because its condition is false')
        self.referenced.add(name)
        return self._resolver

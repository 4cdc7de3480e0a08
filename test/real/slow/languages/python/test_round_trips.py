"""A typed value arrives as it was sent, or its add fails with the name of the field."""

import asyncio
import dataclasses
import math
import os
import random
import threading
import warnings
from collections.abc import Sequence
from datetime import date, datetime, timedelta, timezone, tzinfo
from decimal import Decimal
from enum import Enum
from typing import Annotated, Any
from uuid import UUID

from support import Case, node, until

from raft_sidecar import AsyncSidecar, Sidecar, Step, WrongTypeError


class Size(Enum):
    SMALL = "s"
    LARGE = "l"


@dataclasses.dataclass
class Price:
    """Each reading multiplies again."""

    cents: int = dataclasses.field(compare=False)

    def __post_init__(self):
        self.cents *= 100


@dataclasses.dataclass
class Note:
    about: Any = None


@dataclasses.dataclass
class SignedNote(Note):
    author: str = ""


class RepeatedHour(tzinfo):
    def utcoffset(self, time):
        return timedelta(hours=2 - time.fold)


class RoundTrips(Case):
    def test_an_add_names_the_field_that_would_change(self):
        for kind, value, error in [
            (list[Price], [Price(0), Price(1)], r"data\[1\].cents would arrive with another value"),
            (Note, SignedNote(), "data.author would be lost"),
            (Note, type("Memo", (Note,), {})(), "data would arrive as Note, and not as Memo"),
            (Note, Note({"a": UUID(int=1)}), r"data.about\['a'\] would arrive as str, and not as UUID"),
            (Note, Note({1: 2}), "a key of data.about would arrive as str"),
            (Note, Note([{1}]), r"data.about\[0\]: .* set is not JSON"),
            (SignedNote, SignedNote(author=7), "Cannot read data.author as str"),
        ]:
            with self.subTest(error):
                self.assertRaisesRegex(TypeError, error, self.raft.queue(self.name, data=kind).add, value)
        self.assertEqual(self.queue.count(), 0)

    def test_an_add_takes_json_for_a_class_and_values_that_do_not_equal_their_copies(self):
        for kind, value in [
            (Price, {"cents": 1}),
            (list[UUID], [str(UUID(int=1))]),
            (Sequence[float], (1, 2.5)),
            (Decimal, Decimal("NaN")),
            (datetime, datetime(2040, 10, 28, 2, 30, tzinfo=RepeatedHour())),
        ]:
            self.raft.queue(self.name, data=kind).add(value)
        with Sidecar(node().url, to_json=list) as producer:
            producer.queue(self.name, data=set[int]).add({1})
        self.assertEqual(self.queue.count(), 6)

    def test_every_call_that_gives_a_typed_queue_data_checks_it(self):
        async def add():
            async with AsyncSidecar(node().url) as raft:
                await raft.queue(self.name, data=Price).add(data=Price(1))

        typed = self.raft.queue(self.name, data=Price)
        for call in [
            lambda: asyncio.run(add()),
            lambda: typed.add_many([Price(0), Price(1)]),
            lambda: typed.update("a", data=Price(1)),
            lambda: self.queue.add(Price(1)),
            lambda: self.raft.transaction({"add_job": self.name, "data": Price(1)}),
            lambda: self.raft.schedule(self.name, every="1h", job={"queue": self.name, "data": Price(1)}),
            lambda: self.raft.set_schedules("a", {"b": {"every": "1h", "job": {"queue": self.name, "data": Price(1)}}}),
        ]:
            self.assertRaisesRegex(WrongTypeError, "data.cents", call)
        self.assertEqual(self.queue.count(), 0)

    def test_a_value_of_a_handler_that_would_change_fails_its_job_at_once(self):
        other, typed = self.raft.queue(f"{self.name}-2", data=Price), self.raft.queue(self.name, result=Price)
        for handle in [
            lambda job: Price(1),
            lambda job: job.step(Step("a", attempts=2), Price, 1).cents,
            lambda job: job.on_finish({"add_job": other.name, "data": Price(1)}),
        ]:
            with typed.start(handle):
                id = typed.add(attempts=2, min_backoff="1ms").id
                self.assertRaisesRegex(Exception, "cents would arrive", typed.result, id, timeout=120)
            self.assertEqual(typed.get(id).attempts, 1)
        # The work behind the two results has been done.
        self.assertEqual(typed.count(state="failed", retry_risk=True), 2)

    def test_the_data_of_a_child_that_would_change_holds_its_parent(self):
        other = self.raft.queue(f"{self.name}-2", data=Price)
        with self.queue.start(lambda job: job.children("a", [{"queue": other.name, "data": Price(1)}])):
            self.queue.add(id="a")
            self.assertIn("cents would arrive", until(lambda: self.queue.get("a").held).reason)

    def test_a_step_may_return_a_subclass_and_objects_in_a_field_without_a_type(self):
        note = SignedNote({1: Size.SMALL, "b": Note()})
        with self.queue.start(lambda job: job.step(Step("a", returns=Note), lambda: note)):
            self.assertEqual(self.queue.result(self.queue.add().id), {"about": {"1": "s", "b": {"about": None}}})

    def test_an_add_reads_its_value_back_in_the_thread_of_its_caller(self):
        class Opaque:
            pass

        threads = []

        def from_json(kind, _):
            threads.append(threading.current_thread())
            return kind()

        with Sidecar(node().url, to_json=str, from_json=from_json) as raft:
            raft.queue(self.name, data=Opaque).add(Opaque())
        self.assertEqual(threads, [threading.current_thread()])


class Sample:
    """A random class with an object. `risky` has the fields that may be refused, and those that lead to them."""

    def __init__(self, seed):
        import pydantic.alias_generators
        import pydantic.dataclasses

        self.pydantic, self.chance = pydantic, random.Random(seed)
        self.risky, self.count = [], 0
        self.kind, self.value = self.object(0)

    def object(self, depth):
        pydantic, chance = self.pydantic, self.chance
        manner = chance.choice(("model", "model", "pydantic dataclass", "dataclass"))
        config = {} if manner == "dataclass" else self.config()
        fields, values = {}, {}
        for _ in range(chance.randint(1, 3)):
            self.count += 1
            name, before = f"field_{self.count:03}_x", len(self.risky)
            kind, values[name], default = self.typed(name, depth)
            options = {"default_factory": lambda default=default: default} if chance.random() < 0.7 else {}
            if manner == "dataclass":
                fields[name] = kind, dataclasses.field(**options)
            else:
                fields[name] = kind, pydantic.Field(**options, **self.options(name))
            if len(self.risky) > before or config.keys() & {"str_to_lower", "use_enum_values"}:
                self.risky.append(name)
        title = f"Class{len(fields)}"
        if manner == "model":
            kind = pydantic.create_model(title, __config__=config, **fields)
            made = kind.model_construct()
        else:
            body = {name: field for name, (_, field) in fields.items()}
            kind = type(title, (), {**body, "__annotations__": {name: hint for name, (hint, _) in fields.items()}})
            if manner == "dataclass":
                kind = dataclasses.dataclass(kind, kw_only=True)
            else:
                kind = pydantic.dataclasses.dataclass(kind, config=config, kw_only=True)
            made = object.__new__(kind)
        # A constructor would drop some values in the same way as the reader, and hide the change.
        vars(made).update(values)
        return kind, made

    def config(self):
        settings = [
            {"alias_generator": self.pydantic.alias_generators.to_camel},
            {"alias_generator": str.upper},
            {"populate_by_name": True},
            {"validate_by_name": True, "validate_by_alias": False},
            {"serialize_by_alias": True},
            {"ser_json_bytes": "base64"},
            {"ser_json_bytes": "hex", "val_json_bytes": "hex"},
            {"ser_json_timedelta": "float"},
            {"ser_json_inf_nan": "strings"},
            {"extra": "forbid"},
            {"extra": "allow"},
            {"strict": True},
            {"frozen": True},
            {"str_to_lower": True},
            {"use_enum_values": True},
        ]
        return {name: value for one in self.chance.sample(settings, 3) for name, value in one.items()}

    def options(self, name):
        if self.chance.random() < 0.9:
            return self.chance.choice(({}, {"alias": f"{name}_both"}))
        self.risky.append(name)
        return self.chance.choice(
            [
                {"exclude": True},
                {"serialization_alias": f"{name}_out"},
                {"validation_alias": f"{name}_in"},
                {"validation_alias": self.pydantic.AliasPath(f"{name}_in", 0)},
                {"validation_alias": self.pydantic.AliasChoices(f"{name}_in", name)},
            ]
        )

    def typed(self, name, depth):
        """A type, a value, and a default that differs from the value."""
        pydantic, chance = self.pydantic, self.chance
        if depth < 2 and chance.random() < 0.25:
            kind, value = self.object(depth + 1)
            return chance.choice(
                [(kind | None, value, None), (list[kind], [value], []), (dict[str, kind], {"a": value}, {})]
            )
        if chance.random() < 0.85:
            return chance.choice(
                [
                    (bool, True, False),
                    (int, chance.randint(1, 2**70), 0),
                    (float, chance.random(), 2.0),
                    (str, "Ada ☃", ""),
                    (int | None, None, 1),
                    (Decimal, Decimal("0.10000000000000000001"), Decimal(0)),
                    (UUID, UUID(int=7), UUID(int=0)),
                    (Size, Size.LARGE, Size.SMALL),
                    (datetime, datetime(2040, 1, 1, 0, 0, 0, 5, timezone(timedelta(hours=1))), datetime.min),
                    (tuple[date, ...], (date(2040, 1, 2),), ()),
                ]
            )
        self.risky.append(name)
        return chance.choice(
            [
                (bytes, chance.choice((b"abc", b"\xff")), b""),
                (float | None, math.inf, 0.0),
                (timedelta, timedelta(900_000, 0, 1), timedelta()),
                (set[int], {1, 2}, set()),
                (Any, chance.choice((UUID(int=7), {1: 2}, Size.LARGE)), None),
                (str | date, date(2040, 1, 2), ""),
                (Decimal | str, "007", ""),
                (Note, SignedNote(author="ada"), Note()),
                (pydantic.SecretStr, pydantic.SecretStr("a"), pydantic.SecretStr("")),
                (Annotated[int, pydantic.AfterValidator(lambda number: number * 100)], 990, 0),
                (Annotated[float, pydantic.PlainSerializer(lambda number: round(number))], 9.9, 0.0),
            ]
        )


class RandomModels(Case):
    def test_a_random_object_arrives_equal_or_its_add_names_a_risky_field(self):
        warnings.simplefilter("ignore", UserWarning)
        seeds, arrived = range(int(os.environ.get("SEEDS", 200))), 0
        for seed in seeds:
            with self.subTest(seed=seed):
                sample, got = Sample(seed), []
                queue = self.raft.queue(self.name, data=sample.kind)
                try:
                    id = queue.add(sample.value, attempts=1).id
                except (TypeError, ValueError) as error:
                    # Every alias has the number of its field.
                    numbers = "|".join(name.split("_")[1] for name in sample.risky) or "none is risky"
                    self.assertRegex(str(error), f"(?i)field_?({numbers})")
                    continue
                with queue.start(lambda job, got=got: got.append(job.data)):
                    queue.result(id)
                self.assertEqual(got, [sample.value])
                arrived += 1
        self.assertTrue(len(seeds) / 3 < arrived < len(seeds), arrived)

"""The application's objects as data, as results, and as the results of steps."""

from __future__ import annotations

import asyncio
import functools
import typing
import uuid
from collections.abc import Awaitable, Sequence
from dataclasses import dataclass, field
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum
from pathlib import PurePosixPath
from typing import TYPE_CHECKING, Annotated, Any, Final, Generic, Literal, NamedTuple, NewType, TypedDict, TypeVar

from support import Case, node

from raft_sidecar import AsyncSidecar, Sidecar, Step, WrongTypeError

if TYPE_CHECKING:
    from shop import Missing

ID = uuid.UUID(int=7)
NOON = datetime(2040, 1, 1, 12, 0, 0, 500, timezone(timedelta(hours=1)))
UserId = NewType("UserId", uuid.UUID)
T = TypeVar("T")


class Size(Enum):
    SMALL = "s"


class Rate(Enum):
    LOW = Decimal("0.07")
    RANGE = (1, 2)


class Point(NamedTuple):
    x: Decimal
    y: int


class Stamp(TypedDict):
    at: datetime


class Price(TypedDict):
    net: Decimal


@dataclass
class Page(Generic[T]):
    items: list[T]
    last: T | None = None


@dataclass
class Prices(Page[Decimal]):
    class Tax(Enum):
        NONE = 0

    tax: Tax = Tax.NONE


@dataclass
class Haunted:
    ghost: Missing


@dataclass
class Account:
    number: str


@dataclass
class Card:
    number: str


@dataclass
class NamedCard:
    number: str
    name: Final[str]


@dataclass(frozen=True)
class Order:
    id: uuid.UUID
    price: Decimal
    parts: list[Order] = field(default_factory=list)
    note: str = None
    label: str = field(init=False, default="")


ORDER = Order(ID, Decimal("9.90"), [Order(ID, Decimal("0.10000000000000000001"))])


def order_of(missing: Missing = None) -> Order:
    return ORDER


class Objects(Case):
    def results_of(self, act):
        """What the first run of a handler and its replay have got."""
        seen = []

        def handle(job):
            seen.append(act(job))
            job.sleep("replay", 0)

        with self.queue.start(handle):
            self.queue.result(self.queue.add(attempts=1).id)
        self.assertEqual(repr(seen[:1]), repr(seen[1:]))
        return seen[0]

    def test_a_value_is_readable_json_and_comes_back_as_its_type(self):
        text = str(ID)
        for kind, value, json in [
            (Decimal, Decimal("1.10"), "1.10"),
            (datetime, NOON, "2040-01-01T12:00:00.000500+01:00"),
            (datetime, datetime(2040, 1, 1), "2040-01-01T00:00:00"),
            (tuple[date, time], (date(2040, 1, 2), time(3, 4)), ["2040-01-02", "03:04:00"]),
            (tuple[UserId, ...], (ID, ID), [text, text]),
            (Sequence[Size | None], [Size.SMALL, None], ["s", None]),
            (dict[uuid.UUID, Point], {ID: Point(Decimal(1), 2)}, {text: ["1", 2]}),
            (dict[int, Annotated[Literal["a", Size.SMALL], ""]], {1: "a", 2: Size.SMALL}, {"1": "a", "2": "s"}),
            (Stamp, {"at": NOON}, {"at": NOON.isoformat()}),
            (Card | NamedCard, NamedCard("1", "ada"), {"number": "1", "name": "ada"}),
            (Order | Prices | dict, Prices([Decimal(1)]), {"items": ["1"], "last": None, "tax": 0}),
            (Page[Page[UserId]], Page([Page([], ID)]), {"items": [{"items": [], "last": text}], "last": None}),
            (Stamp | Price, {"net": Decimal(1)}, {"net": "1"}),
            (list[Decimal | int], [Decimal(1), 1], ["1", 1]),
            (list[datetime | date], [NOON, NOON.date()], [NOON.isoformat(), "2040-01-01"]),
            (list[Rate], [Rate.LOW, Rate.RANGE], ["0.07", [1, 2]]),
            (Order, Order(ID, Decimal(1)), {"id": text, "price": "1", "parts": [], "note": None, "label": ""}),
        ]:
            queue = self.raft.queue(self.name, data=kind, result=kind)
            with self.subTest(kind), queue.start(lambda job, value=value: job.data == value and job.data):
                id = queue.add(value).id
                self.assertEqual(repr(queue.result(id)), repr(value))
                self.assertEqual((queue.get(id).data, self.queue.result(id)), (json, json))

    def test_the_json_of_other_languages_and_releases_fits(self):
        queue = self.raft.queue(self.name, result=tuple[datetime, Order, float])
        with queue.start(lambda job: ["2040-01-01T11:00:00.000500123Z", {"id": ID, "price": 9.9, "new": 1}, 1]):
            self.assertEqual(queue.result(queue.add().id), (NOON, Order(ID, Decimal("9.9")), 1))

    def test_data_that_does_not_fit_fails_only_its_attempt_with_its_path(self):
        queue = self.raft.queue(self.name, data=Order)
        with queue.start(lambda job: None):
            for data, error in [
                ({"id": ID, "price": 1, "parts": [{"id": 7, "price": 1}]}, r"job.data.parts\[0\].id as UUID"),
                ({"id": ID, "price": "much"}, "job.data.price as Decimal"),
                ({"id": ID}, "job.data as Order, from .*'price'"),
                (None, "job.data as Order"),
            ]:
                id = self.queue.add(data, attempts=2, min_backoff="1ms").id
                self.assertRaisesRegex(Exception, f"WrongTypeError: Cannot read {error}", queue.result, id)
                self.assertEqual(queue.get(id).attempts, 2)

    def test_a_type_that_cannot_be_read_says_what_to_do(self):
        for kind, json, error in [
            (Card | Account, {"number": "1"}, "fits both Account and Card: give each class a field"),
            (list[Card] | list[Account], [{"number": "1"}], "fits both Account and Card"),
            (Haunted, {"ghost": 1}, "as Haunted, because an annotation names Missing: .*TYPE_CHECKING"),
            (list["Card"], [{"number": "1"}], "not its name in quotes"),
        ]:
            with self.subTest(kind), self.queue.start(lambda job: job.data):
                typed = self.raft.queue(self.name, result=kind)
                self.assertRaisesRegex(WrongTypeError, error, typed.result, self.queue.add(json).id)

    def test_a_hook_that_does_not_convert_is_an_error(self):
        with self.queue.start(lambda job: [1]):
            self.queue.result(self.queue.add(id="a").id)
        for hook in (lambda kind, value: value, lambda kind, value: None):
            with Sidecar(node().url, from_json=hook) as raft:
                typed = raft.queue(self.name, result=set[int])
                self.assertRaisesRegex(WrongTypeError, "let from_json convert", typed.result, "a")

    def test_a_follow_up_job_needs_no_data(self):
        follow_ups = self.raft.queue(f"{self.name}-2")
        with self.queue.start(lambda job: job.on_finish({"add_job": follow_ups.name})):
            self.queue.result(self.queue.add().id)
        self.assertEqual([job.data for job in follow_ups.list()], [None])

    def test_every_call_that_takes_a_value_takes_objects(self):
        def handle(job):
            if job.data == "parent":
                job.progress(ID)
                job.step("set", job.on_finish, {"set": f"{self.name}/step", "value": ID})
                job.on_finish({"set": f"{self.name}/finish", "value": ID})
                return [
                    job.wait_for("a", timeout="1h").value,
                    *job.children("b", [{"queue": self.name, "data": ID}]),
                    job.meta["user"],
                ]
            return job.data

        self.raft.kv.set(f"{self.name}/set", ID)
        self.raft.transaction({"set": f"{self.name}/transaction", "value": ID})
        self.raft.schedule(self.name, every="1h", job={"queue": self.name, "data": ID})
        self.queue.add("parent", id="parent", meta={"user": ID})
        self.queue.send("parent", "a", ID)
        many, updated = self.queue.add_many([ID, 0])
        self.queue.update(updated.id, data=ID)
        with self.queue.start(handle):
            values = [*self.queue.result("parent"), self.queue.result(many.id), self.queue.result(updated.id)]
        values += [item.value for item in self.raft.kv.list(f"{self.name}/")]
        self.assertEqual((values, self.reports), ([str(ID)] * 9, []))

    def test_a_step_gives_its_declared_type_in_every_run(self):
        class Shop:
            def __call__(self) -> Order | None:
                return ORDER

        def act(job):
            return [
                job.step("function", order_of),
                job.step("partial", functools.partial(functools.cache(order_of), None)),
                job.step("object", Shop()),
                job.step("method", Shop().__call__),
                job.step("class", Order, ID, ORDER.price, ORDER.parts),
                job.step(Step("lambda", returns=Order), lambda: ORDER),
            ]

        self.assertEqual(self.results_of(act), [ORDER] * 6)

    def test_a_step_that_returns_self_gives_the_class_of_its_method(self):
        class Gold(Card):
            @classmethod
            def issue(cls) -> typing.Self:
                return cls("1")

        if hasattr(typing, "Self"):  # From Python 3.11 on.
            self.assertEqual(self.results_of(lambda job: job.step("a", Gold.issue)), Gold("1"))

    def test_a_step_without_a_declared_class_gives_json_in_every_run(self):
        def careless() -> dict[int, tuple[int]]:
            return {2: (1.0, None), 1: "text"}

        def unknown() -> Missing:
            return ID

        def anything() -> list[Any]:
            return [ID]

        def act(job):
            return [job.step(f"{at}", work) for at, work in enumerate((careless, unknown, anything, lambda: ID))]

        expected = [{"2": [1.0, None], "1": "text"}, str(ID), [str(ID)], str(ID)]
        self.assertEqual(repr(self.results_of(act)), repr(expected))

    def test_a_result_that_does_not_fit_is_saved_and_waits_for_the_right_type(self):
        effects = []

        def handle(job):
            try:
                return job.step(
                    Step("a", returns=Card if job.attempt == 1 else Decimal), lambda: effects.append(1) or 5
                )
            except Exception:
                job.step("refund", effects.append, "refund")

        with self.queue.start(handle):
            self.assertEqual(self.queue.result(self.queue.add(id="a", min_backoff="1ms").id), "5")
        self.assertEqual(effects, [1])
        self.assertRegex(self.queue.get("a").history[0].error, 'the step "a": Cannot read result as Card')

    def test_hooks_convert_other_classes(self):
        def path_of() -> list[PurePosixPath]:
            return [PurePosixPath("/b")]

        def handle(job):
            return job.data / job.step("a", path_of)[0].name

        self.assertRaisesRegex(TypeError, "PurePosixPath is not JSON.*to_json", self.queue.add, PurePosixPath("/a"))
        with Sidecar(node().url, to_json=str, from_json=lambda kind, value: kind(value)) as raft:
            queue = raft.queue(self.name, data=PurePosixPath, result=PurePosixPath)
            with queue.start(handle):
                self.assertEqual(queue.result(queue.add(PurePosixPath("/a"), id="a").id), PurePosixPath("/a/b"))
        self.assertRaisesRegex(TypeError, "from_json", self.raft.queue(self.name, result=PurePosixPath).result, "a")

    def test_asyncio_has_typed_queues_and_steps(self):
        async def price_of(order) -> Decimal:
            return order.price

        def later(order) -> Awaitable[Decimal]:
            return price_of(order)

        async def handle(job):
            total = await job.step("a", price_of, job.data) + await job.step("b", later, job.data)
            await job.sleep("replay", 0)
            return total

        async def main():
            async with AsyncSidecar(node().url) as raft:
                queue = raft.queue(self.name, data=Order, result=Decimal)
                async with queue.start(handle):
                    return await queue.result((await queue.add(ORDER, attempts=1)).id)

        self.assertEqual(asyncio.run(main()), Decimal("19.80"))


class Annotations(Case):
    def test_the_spellings_of_python_3_14_and_of_typing_extensions_give_their_types(self):
        child = self.program("""
            from dataclasses import dataclass
            from decimal import Decimal
            from typing_extensions import LiteralString, NotRequired, ReadOnly, TypedDict
            @dataclass
            class Box[T = Decimal]:
                item: T
                next: Box[T] | None = None
            @dataclass
            class Bag:
                item: Decimal
                next: None = None
                size: int = 0
            class Price(TypedDict):
                net: ReadOnly[NotRequired[Decimal]]
                note: LiteralString
            type Table[V, K] = dict[K, list[V]]
            type Tree[T] = T | list[Tree[T]]
            type Small = Box | None
            one = Decimal(1)
            for kind, value in [
                (Box, Box(one, Box(one))),
                (Price, {"net": one, "note": ""}),
                (Table[Box[int], Decimal], {one: [Box(1)]}),
                (Tree[Decimal], [one, [one]]),
                (list[Bag | Small], [Box(one), Bag(one), None]),
            ]:
                def work(data: Missing | shop.Missing[int]) -> kind:
                    return data
                typed = raft.queue(name, data=kind)
                with typed.start(lambda job: repr(job.step("a", work, job.data))):
                    assert typed.result(typed.add(value, attempts=1).id) == repr(value), kind""")
        self.assert_ends_quietly(child)


class Pydantic(Case):
    def test_a_model_is_data_and_the_result_of_a_step_and_is_validated(self):
        import pydantic

        fields = {"price": (Decimal, pydantic.Field(alias="unitPrice", gt=0)), "wait": (timedelta, ...)}
        model = pydantic.create_model("Item", id=(uuid.UUID, ...), at=(datetime, ...), **fields)
        item, seen = model(id=ID, at=NOON, unitPrice=Decimal("0.10000000000000000001"), wait=timedelta(1)), []

        def handle(job):
            seen.append(job.step(Step("a", returns=list[model]), lambda: [job.data]))
            job.sleep("replay", 0)
            return job.data

        queue = self.raft.queue(self.name, data=model, result=model)
        with queue.start(handle):
            self.assertEqual((queue.result(queue.add(item, id="a", attempts=1).id), seen), (item, [[item], [item]]))
            wrong = self.queue.add({**queue.get("a").data, "unitPrice": "-1"}, attempts=1)
            self.assertRaisesRegex(Exception, r"(?s)as Item, from ValidationError.*unitPrice", queue.result, wrong.id)

    def test_a_secret_is_refused_instead_of_being_sent_as_stars(self):
        import pydantic

        login = pydantic.create_model("Login", password=(pydantic.SecretStr, ...))
        team = pydantic.create_model("Team", logins=(list[login], []), note=(str, ""))
        self.assertRaisesRegex(TypeError, "Team, because .* secret", self.queue.add, team(logins=[login(password="a")]))
        self.assertEqual(self.queue.get(self.queue.add(team(note="*" * 10)).id).data["note"], "*" * 10)

    def test_a_union_gives_the_model_that_was_sent(self):
        import pydantic

        small = pydantic.create_model("Small", id=(int, ...))
        large = pydantic.create_model("Large", id=(int, ...), note=(str, pydantic.Field("", alias="Note")))
        for kind, value in [(small | large, large(id=1, Note="a")), (large | small, small(id=1))]:
            queue = self.raft.queue(self.name, result=kind)
            with queue.start(lambda job: job.data):
                self.assertEqual(repr(queue.result(queue.add(value).id)), repr(value))

    def test_a_field_with_an_alias_for_one_direction_never_gets_its_default(self):
        import pydantic

        # Pydantic 1 has no such aliases, and ignores these options.
        for alias in ({"serialization_alias": "userId"}, {"validation_alias": "userId"}):
            user = pydantic.create_model("User", user_id=(int, pydantic.Field(0, **alias)))
            team = pydantic.create_model("Team", users=(list[user], ...))
            queue = self.raft.queue(self.name, result=team)
            with queue.start(lambda job: job.data):
                id = queue.add(team(users=[{"user_id": 4, "userId": 4}])).id
                if pydantic.VERSION.startswith("1."):
                    self.assertEqual(queue.result(id).users[0].user_id, 4)
                else:
                    with self.assertRaises(WrongTypeError) as caught:
                        queue.result(id)
                    self.assertRegex(str(caught.exception.__cause__), "User writes the field user_id as")

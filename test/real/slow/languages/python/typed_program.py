"""mypy reads this file, and nothing runs it. Each `type: ignore` marks a mistake that mypy must find."""

from dataclasses import dataclass
from uuid import UUID, uuid4

from raft_sidecar import AsyncJob, AsyncSidecar, Job, Queue, Sidecar, Step


@dataclass
class Mail:
    to: str


def deliver(to: str) -> UUID:
    return uuid4()


async def deliver_soon(to: str) -> UUID:
    return uuid4()


def send(job: Job[Mail]) -> UUID:
    print(job.data.subject)  # type: ignore[attr-defined]
    job.step("a", deliver, 7)  # type: ignore[arg-type]
    job.step("b", deliver, job.data.to).upper()  # type: ignore[attr-defined]
    job.together(job.step("d", deliver, "ada"))  # type: ignore[arg-type]
    _, _ = job.together(lambda: job.step("e", deliver, "ada"), lambda: job.sleep("f", "1h"))
    return job.step(Step("c", attempts=3), deliver, to=job.data.to)


async def send_soon(job: AsyncJob[Mail]) -> UUID:
    (await job.step("a", deliver, job.data.to)).upper()  # type: ignore[attr-defined]
    (await job.step("b", deliver_soon, job.data.to)).upper()  # type: ignore[attr-defined]
    await job.together(job.sleep("d", "1h"))  # type: ignore[arg-type]
    _, _ = await job.together(lambda: job.step("e", deliver, "ada"), lambda: job.sleep("f", "1h"))
    return await job.step("c", deliver_soon, job.data.to)


def count(job: Job[Mail]) -> int:
    return 1


def with_threads(raft: Sidecar) -> None:
    mails: Queue[Mail, UUID] = raft.queue("mails", data=Mail, result=UUID)
    mails.start(send)
    mails.start({"send": send})
    mails.start(count)  # type: ignore[arg-type]
    mails.add(Mail("ada"), delay="1h")
    mails.add("ada")  # type: ignore[arg-type]
    mails.add(Mail("ada"), dealy="1h")  # type: ignore[call-arg]
    mails.add_many(["ada"])  # type: ignore[list-item]
    mails.result("a").upper()  # type: ignore[attr-defined]
    raft.queue("mails", data=Mail).add(7)  # type: ignore[arg-type]
    raft.queue("any").add()
    raft.queue("any").add(data=7)
    raft.queue("any", data=Mail | None).start(count)


async def with_asyncio(raft: AsyncSidecar) -> None:
    mails = raft.queue("mails", data=Mail, result=UUID)
    mails.start(send_soon)
    await mails.add("ada")  # type: ignore[arg-type]
    (await mails.result("a")).upper()  # type: ignore[attr-defined]

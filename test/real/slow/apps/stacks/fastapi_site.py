"""Hooks and a listener in FastAPI, with its middleware for production. The snapshot is a stream of unknown length.

No route waits between reading the position and changing the state, so the event loop is the write lock.
"""

import json

from fastapi import APIRouter, Depends, FastAPI, HTTPException, Request, Response
from fastapi.middleware.gzip import GZipMiddleware
from fastapi.middleware.httpsredirect import HTTPSRedirectMiddleware
from fastapi.middleware.trustedhost import TrustedHostMiddleware
from fastapi.responses import JSONResponse, StreamingResponse
from webhook import MACHINE, batch_of, digest_of, is_signed, is_too_new, is_whole, text_of

notes = []
saved = {"position": 0}


async def verify(request: Request):
    if not is_signed(request.method, request.url.path, request.headers, await request.body()):
        raise HTTPException(401)


raft = APIRouter(prefix="/raft", dependencies=[Depends(verify)])


def add(text):
    if text is None:
        return {"error": "invalid"}
    notes.append(text)
    return {"id": len(notes)}


@raft.post("/apply")
@raft.post("/commands")
async def apply(request: Request):
    if (batch := batch_of(await request.body())) is None:
        raise HTTPException(400)
    after, commands = batch
    if is_too_new(request.headers, commands):
        raise HTTPException(503)
    if after != saved["position"]:
        return JSONResponse(saved, 409)
    results = [add(text_of(entry)) for entry in commands]
    saved.update(position=commands[-1]["index"], positionTimestamp=commands[-1]["timestamp"])
    return {"results": results} if request.url.path == "/raft/apply" else Response(status_code=204)


@raft.get("/position")
async def position():
    return {"position": saved["position"], "machine": MACHINE}


@raft.get("/digest")
async def digest():
    return {"position": saved["position"], "digest": digest_of(notes)}


@raft.post("/snapshot")
async def snapshot(request: Request):
    end = request.headers["raft-end"]
    headers = {"raft-position": str(saved["position"]), "raft-end": end}
    return StreamingResponse(iter([json.dumps(notes), end]), headers=headers, media_type="application/json")


@raft.put("/snapshot")
async def restore(request: Request):
    body = await request.body()
    if is_too_new(request.headers):
        raise HTTPException(503)
    if not is_whole(request.headers, body):
        raise HTTPException(400)
    notes[:] = json.loads(body)
    saved.update(position=int(request.headers["raft-position"]), positionTimestamp=None)
    return Response(status_code=204)


app = FastAPI(openapi_url=None)
app.add_middleware(GZipMiddleware)
app.add_middleware(HTTPSRedirectMiddleware)
app.add_middleware(TrustedHostMiddleware, allowed_hosts=["shop.example"])
app.include_router(raft)


@app.get("/notes")
async def all_notes():
    return notes

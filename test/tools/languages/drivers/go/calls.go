// The calls outside scopes.

package main

import (
	"context"
	"errors"
	"time"

	"raft-sidecar.invalid/raftsidecar"
)

func call(ctx context.Context, r request) (any, error) {
	a := r.Args
	if r.Call == "connect" {
		return nil, connect(a)
	}
	if a.Timeout != 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Duration(a.Timeout))
		defer cancel()
	}
	mutex.Lock()
	raft := raft
	mutex.Unlock()
	queue, keys := raftsidecar.NewQueue[any, any](raft, a.Queue), raftsidecar.NewKeys[any](raft)
	switch r.Call {
	case "close":
		return nil, raft.Close()
	case "add":
		return queue.Add(ctx, a.Data, a.Options.ofJob())
	case "addMany":
		return queue.AddMany(ctx, a.List, a.Options.ofJob())
	case "get":
		job, err := queue.Get(ctx, a.ID)
		return unless(raftsidecar.ErrJobNotFound, job, err)
	case "result":
		return queue.Result(ctx, a.ID)
	case "list":
		return queue.List(ctx, raftsidecar.JobListing{JobFilter: a.Filter, PageSize: a.PageSize}).All()
	case "count":
		return queue.Count(ctx, a.Filter)
	case "retryAll":
		return queue.RetryAll(ctx, a.Filter)
	case "cancelAll":
		changed, err := queue.CancelAll(ctx, a.Filter)
		return changed.Count, err
	case "runAllNow":
		return queue.RunAllNow(ctx, a.Filter)
	case "update":
		update := raftsidecar.JobUpdate{Data: a.Data, Priority: a.Priority, Delay: time.Duration(a.Delay)}
		if a.KeepSteps != nil {
			update.KeepSteps, update.StartOver = *a.KeepSteps, !*a.KeepSteps
		}
		return nil, queue.Update(ctx, a.ID, update)
	case "send":
		status, err := queue.Send(ctx, a.ID, a.Name, a.Value)
		if status != raftsidecar.MessageDuplicate {
			return fields{"status": status}, err
		}
		// Only a transaction says whether a duplicate is unread.
		repeat := raftsidecar.SendMessage{Queue: a.Queue, ID: a.ID, Name: a.Name, Value: a.Value}
		answer, err := raft.Transact(ctx, raftsidecar.Transaction{Then: []raftsidecar.Change{repeat}})
		return fields{"status": status, "unread": err == nil && answer.Results[0].Unread}, err
	case "retry":
		return queue.Retry(ctx, a.ID)
	case "remove":
		return queue.Remove(ctx, a.ID)
	case "configure":
		return queue.Configure(ctx, a.Settings.ofQueue())
	case "info":
		return queue.Info(ctx)
	case "events":
		return nil, queue.Events(ctx, func(event raftsidecar.JobEvent[any]) error {
			send(fields{"id": r.ID, "item": fields{"type": event.Type, "data": event}})
			return nil
		})
	case "work":
		return nil, work(queue, r)
	case "stop":
		for _, worker := range workersOf(a.Queue) {
			worker.Stop(ctx)
		}
		return nil, nil
	case "lock":
		return lock(ctx, raft, r)
	case "revokeLock":
		return raft.RevokeLock(ctx, a.Name)
	case "schedule":
		return raft.Schedule(ctx, a.Name, raftsidecar.Schedule{
			Cron: a.Cron, Timezone: a.Timezone, Every: time.Duration(a.Every), At: a.At, Job: a.Job, Command: a.Command,
		})
	case "unschedule":
		return raft.Unschedule(ctx, a.Name)
	case "pauseSchedule":
		return raft.PauseSchedule(ctx, a.Name)
	case "resumeSchedule":
		return raft.ResumeSchedule(ctx, a.Name)
	case "schedules":
		return raft.Schedules(ctx).All()
	case "setKey":
		options := raftsidecar.SetOptions{TTL: time.Duration(a.TTL), Session: a.Session, IfMatch: a.IfMatch, IfAbsent: a.IfNoneMatch}
		return keys.Set(ctx, a.Key, a.Value, options)
	case "getKey":
		item, err := keys.Get(ctx, a.Key)
		return unless(raftsidecar.ErrKeyNotFound, item, err)
	case "deleteKey":
		return keys.Delete(ctx, a.Key, raftsidecar.DeleteOptions{IfMatch: a.IfMatch})
	case "deletePrefix":
		return keys.DeletePrefix(ctx, a.Prefix)
	case "listKeys":
		return keys.List(ctx, raftsidecar.ListOptions{Prefix: a.Prefix, PageSize: a.PageSize}).All()
	case "watchKeys":
		return nil, keys.Watch(ctx, a.Prefix, func(event raftsidecar.KeyEvent[any]) error {
			send(fields{"id": r.ID, "item": fields{"type": event.Type, "key": event.Key, "value": event.Value}})
			return nil
		})
	case "leader":
		return raft.Leader(ctx)
	case "transaction":
		return raft.Transact(ctx, raftsidecar.Transaction{
			If: each(a.Conditions, condition.convert), Then: each(a.Changes, change.convert), IdempotencyKey: a.IdempotencyKey,
		})
	case "propose":
		return raftsidecar.Propose[any](ctx, raft, a.Command, a.proposeOptions())
	case "proposeBatch":
		return raftsidecar.ProposeBatch[any](ctx, raft, a.Commands, a.proposeOptions())
	case "barrier":
		if string(a.Wait) == `"delivered"` {
			position, err := raft.BarrierDelivered(ctx)
			return map[string]int64{"position": position}, err
		}
		barrier := raft.Barrier
		if string(a.Wait) == `"applied"` {
			barrier = raft.BarrierApplied
		}
		index, err := barrier(ctx)
		return map[string]int64{"index": index}, err
	case "skip":
		if a.Strict != nil && !*a.Strict {
			return nil, raft.SkipNonStrict(ctx, a.Index)
		}
		return nil, raft.Skip(ctx, a.Index, a.Force)
	}
	return nil, errors.New("There is no call " + r.Call)
}

// unless gives null for the error of a missing thing.
func unless(missing error, value any, err error) (any, error) {
	if errors.Is(err, missing) {
		return nil, nil
	}
	return value, err
}

func connect(a args) (err error) {
	options := raftsidecar.Options{Token: a.Token, Label: a.Label}
	options.OnError = func(err error, _ *raftsidecar.RawJob) { send(fields{"report": err.Error()}) }
	options.URL, _ = a.URL.(string)
	urls, _ := a.URL.([]any)
	options.URLs = each(urls, func(url any) string { return url.(string) })
	mutex.Lock()
	defer mutex.Unlock()
	raft, err = raftsidecar.New(options)
	return err
}

func work(queue raftsidecar.Queue[any, any], r request) error {
	handlerOf := func(name string) raftsidecar.Handler[any, any] {
		return func(ctx context.Context, job *raftsidecar.Job[any]) (any, error) {
			given := fields{"id": job.ID, "name": job.Name, "data": job.Data, "attempt": job.Attempt, "version": raftsidecar.Version(ctx), "handler": name}
			given["addedAt"] = job.AddedAt
			return runScope(ctx, r.ID, given)
		}
	}
	handler, named := handlerOf(""), map[string]raftsidecar.Handler[any, any]{}
	for _, name := range r.Args.Names {
		named[name] = handlerOf(name)
	}
	if len(named) > 0 {
		handler = raftsidecar.ByName(named)
	}
	mutex.Lock()
	worker := queue.Start(stopping, raftsidecar.WorkOptions{Slots: r.Args.Slots, Version: r.Args.Version, Grace: time.Duration(r.Args.Grace)}, handler)
	workers[""], workers[queue.Name()] = append(workers[""], worker), append(workers[queue.Name()], worker)
	mutex.Unlock()
	return worker.Wait()
}

func lock(ctx context.Context, raft *raftsidecar.Client, r request) (result any, err error) {
	var wait duration
	if r.Args.Wait != nil {
		if err := wait.UnmarshalJSON(r.Args.Wait); err != nil {
			return nil, err
		}
	}
	options := raftsidecar.LockOptions{Wait: time.Duration(wait), Once: r.Args.Again != nil && !*r.Args.Again}
	err = raft.Lock(ctx, r.Args.Name, options, func(ctx context.Context, fencingToken int64) (err error) {
		result, err = runScope(ctx, r.ID, fields{"fencingToken": fencingToken})
		return err
	})
	return result, err
}

// OnFailure and OnUnread, and the data of the jobs that they add.

package raftsidecar

import "time"

// FailureTarget names the queue that gets a job when another job fails for good. The data of that job is a JobFailure.
type FailureTarget struct {
	Queue string `json:"queue"`
	Name  string `json:"name,omitempty"` // the name of the new job
}

// JobFailure describes a job that has failed for good.
type JobFailure[Data any] struct {
	Queue string `json:"queue"`
	ID    string `json:"id"`
	Name  string `json:"name"`
	// A full store keeps only the first 200 characters of Error.
	Error string `json:"error"`
	// Step is the step that has failed, if there is one.
	Step string `json:"step,omitempty"`
	// Data is nil if the store was full, or if the data is null.
	Data *Data `json:"data,omitempty"`
}

// UnreadTarget names the queue that gets a job for each message that no wait has received. Its data is an UnreadMessage.
// Without one, these jobs go to the queue raft-sidecar.unread.
type UnreadTarget FailureTarget

// UnreadMessage is a message whose job has ended without receiving it. Queue, ID and Name are those of that job.
type UnreadMessage[Value any] struct {
	Queue   string    `json:"queue"`
	ID      string    `json:"id"`
	Name    string    `json:"name"`
	Message string    `json:"message"` // the name of the message
	SentAt  time.Time `json:"sentAt"`
	Value   Value     `json:"value"`
}

func (o *object) maybeTarget(name string, target *FailureTarget) {
	if target == nil {
		return
	}
	var fields object
	fields.string("queue", target.Queue)
	fields.maybeString("name", target.Name)
	o.child(name, &fields)
}

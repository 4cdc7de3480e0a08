// The option OnFailure, and the data of the job that it adds.

package raftsidecar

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
	// Data is nil if the store was full, or if the data is null or nests 500 levels deep.
	Data *Data `json:"data,omitempty"`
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

package client

import (
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// Condition says why a call found no placement driver that could answer it. It travels in the details of a gRPC status
// with the code Unavailable, as the kind of a [pdpb.Finding].
type Condition string

const (
	// takingOver means that a new leading driver waits for the stores' reports.
	takingOver Condition = "taking_over"
	// NoneReached means that a router could not pass the call on.
	NoneReached Condition = "no_driver_reached"
	// NeverReached means that a router has not heard from a driver since it started.
	NeverReached Condition = "no_driver_yet"
	// Untrusted means that the driver cannot verify that the caller is one of the cluster's processes.
	Untrusted Condition = "untrusted"
)

// Err returns an error that has the condition.
func (c Condition) Err(text string) error { return conditionError{c, text} }

// Holds reports whether an error has the condition.
func (c Condition) Holds(err error) bool {
	if own, ok := errors.AsType[conditionError](err); ok {
		return own.condition == c
	}
	if failed, ok := errors.AsType[roundFailed](err); ok {
		err = failed.last
	}
	for _, d := range status.Convert(err).Details() {
		if f, ok := d.(*pdpb.Finding); ok && f.Kind == string(c) {
			return true
		}
	}
	return false
}

type conditionError struct {
	condition Condition
	text      string
}

func (e conditionError) Error() string { return e.text }

// GRPCStatus returns the status that a server sends for the error.
func (e conditionError) GRPCStatus() *status.Status {
	plain := status.New(codes.Unavailable, e.text)
	detailed, err := plain.WithDetails(&pdpb.Finding{Kind: string(e.condition)})
	if err != nil {
		return plain
	}
	return detailed
}

package resp

import (
	"context"
	"errors"

	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// A trial shows the runner which keys a job is going to read (C18). It sees a state that may
// never have existed, so it must leave no trace: no log line, no audit record, no sample of the load,
// and nothing that the router learns about a script. The next run drops its results like any others.

var errStopTrial = errors.New("the command cannot run on trial")

func (j *job) runOnTrial(ctx context.Context, tx *optimistic.Tx) error {
	if j.conn.caller.Err() != nil {
		return errStopTrial
	}
	j.onTrial = true
	err := j.run(ctx, tx)
	j.onTrial = false
	j.moved, j.unpaid = 0, 0 // the job may end without another run
	return err
}

// Function, Args and MayRead implement optimistic.Call.
func (s *scriptCall) Function() any { return s.script }

func (s *scriptCall) Args() [][]byte { return s.args }

func (s *scriptCall) MayRead(key []byte) bool {
	return s.database.Has(key) && s.conn.caller.MayRead(key) // a guess may change any part of a full key
}

// permit checks the rights for the requests of a command, and returns the error reply or "". On trial
// it needs only the right to read, whose check is not audited.
func (j *job) permit(name string, requests ...commands.KeyRequest) string {
	if !j.onTrial {
		errText := authorize(j.conn.caller, name, requests, j.limits.margin, &j.wait)
		j.noteDenial(errText)
		return errText
	}
	for i := range requests {
		for _, key := range requests[i].AppendKeys(nil) {
			if !j.conn.caller.MayRead(key) {
				return "NOPERM " + errStopTrial.Error()
			}
		}
	}
	return ""
}

// callOnTrial is redis.call on trial, for a command without a plan.
func (s *scriptCall) callOnTrial(w *wire.Writer, cmd *command, args [][]byte) error {
	switch {
	case cmd.needs.admin, cmd.lists != nil:
		return errStopTrial
	case cmd.preview != nil:
		w.Int(0)
	default:
		cmd.local(s.conn, w, args)
	}
	return nil
}

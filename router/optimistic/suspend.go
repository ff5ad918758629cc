package optimistic

import (
	"errors"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// slowRead is how long a job may wait for a read while most run slots are taken. It is far above a
// healthy read, and far below the timeout of a read from an unavailable shard.
const slowRead = 100 * time.Millisecond

// suspended ends a run, so that the job waits for a read without a slot or an interpreter.
type suspended struct {
	key      []byte
	response <-chan *kvpb.Response
}

func (suspended) Error() string { return "the job waits for a slow read" }

// run runs a job, and rolls it back if it fails. A job is suspended at most once, because each
// run may choose other keys.
func (tx *Tx) run(j *Job) error {
	for tx.rerun = false; ; tx.rerun = true {
		tx.begin(j.Keys[0])
		err := tx.runner.run(j, tx)
		if err != nil {
			tx.rollBack()
		}
		s, ok := errors.AsType[suspended](err)
		if !ok {
			return err
		}
		if err := tx.completeRead(s.key, <-s.response); err != nil {
			return err
		}
	}
}

// fetch reads a key that was not prefetched.
func (tx *Tx) fetch(key []byte) error {
	response := tx.runner.start(getRequest(key))
	for {
		select {
		case r := <-response:
			return tx.completeRead(key, r)
		case <-time.After(slowRead):
			if !tx.rerun && len(tx.runner.running) > maxRunning/2 {
				return suspended{key, response}
			}
		}
	}
}

func (tx *Tx) completeRead(key []byte, response *kvpb.Response) error {
	if d := response.GetError(); d != nil {
		return kvpb.Error(d)
	}
	return tx.remember(key, read{GetResponse: response.GetGet()})
}

package bulk

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cenkalti/backoff/v7"
	"golang.org/x/sync/semaphore"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
)

// Writer is the part of a client with which Load writes.
type Writer interface {
	Put(ctx context.Context, key, value []byte, options ...client.WriteOption) (client.Write, error)
}

// Records is the input of Load and Verify, such as a *kvtext.Reader.
type Records interface {
	// Next returns a record that the caller owns, or io.EOF.
	Next() (kvtext.Record, error)
	// Line returns the position of the last record. Positions start at 1 and increase.
	Line() int
	// Bytes returns how many bytes of the input were read.
	Bytes() int64
}

// Options limit the concurrency and the retries of a bulk operation, such as Load or Verify.
type Options struct {
	// Inflight is how many calls are under way at a time. Default 256.
	Inflight int
	// Timeout bounds one attempt. Default 10 s.
	Timeout time.Duration
	// Patience bounds the total time of all attempts for one record. The default is one minute. If a shard has no
	// quorum for longer than that, the whole load or verification fails.
	Patience time.Duration
	// Unit is the word that error messages use for a position in the file. Default "line".
	Unit string
}

func (o Options) withDefaults() Options {
	if o.Inflight <= 0 {
		o.Inflight = 256
	}
	if o.Timeout <= 0 {
		o.Timeout = 10 * time.Second
	}
	if o.Patience <= 0 {
		o.Patience = time.Minute
	}
	if o.Unit == "" {
		o.Unit = "line"
	}
	return o
}

// Progress counts the work of a bulk operation. Other goroutines may read it while the operation runs.
type Progress struct {
	Records atomic.Int64 // records that were processed, for example written or compared
	Bytes   atomic.Int64 // bytes that were read from the file
	Retries atomic.Int64 // repeated attempts, not counting the first attempt of each call
	Expired atomic.Int64 // records that were skipped because they had expired
	// Restarts is how many times the creation of a backup has started over from the beginning.
	Restarts atomic.Int64
}

const (
	// laneDepth is how many records may wait in each lane. Without this buffer, a single slow write would stall the
	// goroutine that reads the file.
	laneDepth = 16
	// waitingBytes bounds the total size of the records that Load has read but not yet written.
	waitingBytes = 64 << 20
	// gracePeriod is how long an interrupted load waits for the writes in flight.
	// Cancelling them at once would leave all their outcomes unknown.
	gracePeriod = 2 * time.Second
)

// Stopped is the error of a load that ended early.
type Stopped struct {
	// Line is the line at which to resume. All records before that line are written, and some later records may be
	// written too.
	Line int
	// Unknown is the number of records that may or may not have been written. They are not included in
	// Progress.Records.
	Unknown int
	// Err is the reason why the record at Stopped.Line was not written.
	Err error
}

// Error implements error.
func (s *Stopped) Error() string { return s.Err.Error() }

// Unwrap returns the cause.
func (s *Stopped) Unwrap() error { return s.Err }

// Load writes every unexpired record of a file to the cluster. It retries a write with an unknown outcome, which is
// safe as long as no other client writes the key.
//
// If a record fails, Load still writes all records before it. When ctx ends, no further write starts. Any error has
// the type *Stopped, which says at which line to resume.
func Load(ctx context.Context, to Writer, from Records, o Options, done *Progress) error {
	l := &load{to: to, options: o.withDefaults(), done: done, room: semaphore.NewWeighted(waitingBytes)}
	calls, cancel := withGrace(ctx)
	defer cancel()
	var writers sync.WaitGroup
	lanes := make([]chan numbered, l.options.Inflight)
	for i := range lanes {
		lanes[i] = make(chan numbered, laneDepth)
		writers.Go(func() {
			for r := range lanes[i] {
				if !l.stoppedBefore(r.line) {
					l.put(ctx, calls, r)
				}
				l.room.Release(r.size())
			}
		})
	}
	l.dispatch(ctx, from, lanes)
	for _, lane := range lanes {
		close(lane)
	}
	writers.Wait()
	if l.stopped.Err != nil {
		return &l.stopped
	}
	return nil
}

// withGrace returns a context that ends later than ctx, by the constant gracePeriod.
func withGrace(ctx context.Context) (context.Context, context.CancelFunc) {
	later, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(gracePeriod, cancel) })
	return later, func() {
		stop()
		cancel()
	}
}

// load is the state that the goroutines of one call of Load share.
type load struct {
	to      Writer
	options Options
	done    *Progress
	room    *semaphore.Weighted

	mu      sync.Mutex
	stopped Stopped // holds the lowest line that failed
}

type numbered struct {
	kvtext.Record
	line int
}

func (r numbered) size() int64 { return int64(len(r.Key) + len(r.Value)) }

func (r numbered) expiry() []client.WriteOption {
	switch {
	case r.Expiry.TTL > 0:
		return []client.WriteOption{client.TTL(r.Expiry.TTL)}
	case !r.Expiry.At.IsZero():
		return []client.WriteOption{client.ExpireAt(r.Expiry.At)}
	}
	return nil
}

// dispatch reads the records, and distributes them over the lanes. Records with the same key take the same lane. A send
// cannot block forever, because the writers drain their lanes even after a failed write.
func (l *load) dispatch(ctx context.Context, from Records, lanes []chan numbered) {
	seed := maphash.MakeSeed()
	for !l.stoppedBefore(from.Line() + 1) {
		record, err := from.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		r := numbered{record, from.Line()}
		if err == nil {
			err = l.room.Acquire(ctx, r.size())
		}
		if err != nil {
			l.fail(r.line, false, err)
			return
		}
		lanes[maphash.Bytes(seed, record.Key)%uint64(len(lanes))] <- r
		l.done.Bytes.Store(from.Bytes())
	}
}

// put writes one record, with retries. It starts no attempt after ctx has ended. The requests use the second context,
// "calls". That context outlives ctx by gracePeriod, so that a write in flight can finish.
func (l *load) put(ctx, calls context.Context, r numbered) {
	// Skip an expired record. Writing it would delete any newer value that the cluster holds under its key.
	if r.Expiry.Passed(time.Now()) {
		l.done.Expired.Add(1)
		return
	}
	attempts, unknown := 0, false
	_, err := retry(ctx, l.options, func() (client.Write, error) {
		if ctx.Err() != nil {
			return client.Write{}, backoff.Permanent(context.Cause(ctx))
		}
		if attempts++; attempts > 1 {
			l.done.Retries.Add(1)
		}
		call, cancel := context.WithTimeout(calls, l.options.Timeout)
		defer cancel()
		w, err := l.to.Put(call, r.Key, r.Value, r.expiry()...)
		// Once an attempt has had an unknown outcome, the record may have been written. So the flag stays set, even
		// if later attempts are refused.
		unknown = unknown || !errors.Is(err, client.ErrRefused)
		if err != nil && !Retryable(err) {
			return w, backoff.Permanent(err)
		}
		return w, err
	})
	if err != nil {
		l.fail(r.line, unknown, fmt.Errorf("%s %d, key %.80s: %w", l.options.Unit, r.line, kvtext.Escape(r.Key), err))
		return
	}
	l.done.Records.Add(1)
}

func (l *load) fail(line int, unknown bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if unknown {
		l.stopped.Unknown++
	}
	if l.stopped.Err == nil || line < l.stopped.Line {
		l.stopped.Line, l.stopped.Err = line, err
	}
}

func (l *load) stoppedBefore(line int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.stopped.Err != nil && l.stopped.Line < line
}

// retry returns the error of the last attempt, or the cause of the context's end if that has stopped the attempts.
func retry[T any](ctx context.Context, o Options, attempt func() (T, error)) (T, error) {
	pauses := backoff.NewExponentialBackOff()
	pauses.InitialInterval = 20 * time.Millisecond
	pauses.MaxInterval = 2 * time.Second
	result, err := backoff.Retry(ctx, attempt, backoff.WithBackOff(pauses), backoff.WithMaxElapsedTime(o.Patience))
	switch ended := backoff.AsRetryError(err); {
	case ended == nil:
		return result, err
	case errors.Is(ended.Cause, backoff.ErrPermanent), errors.Is(ended.Cause, backoff.ErrMaxElapsedTime):
		return result, ended.LastErr
	default:
		return result, ended.Cause
	}
}

// Retryable reports whether a failed request may succeed if it is sent again. Even an internal fault of a store is
// retryable, because that store stops and another store becomes leader.
func Retryable(err error) bool {
	var e *client.Error
	return errors.As(err, &e) && kvpb.RowOf(e.Reason).Retry != kvpb.NoRetry
}

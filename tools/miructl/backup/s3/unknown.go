package s3

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptrace"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/miruvor/miruvor/tools/miructl/backup"
)

// answerGrace is how long a cancelled change still waits for its answer, so that Ctrl-C leaves no outcome unknown.
const answerGrace = 3 * time.Second

// change runs one attempt to write or remove an object, and reports it if it may still take effect (B38). That needs
// the whole request to have been sent.
func change(ctx context.Context, request func(context.Context) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	var sent atomic.Bool
	lasting, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() {
		if sent.Load() {
			time.AfterFunc(answerGrace, cancel)
		} else {
			cancel()
		}
	})()
	err := request(httptrace.WithClientTrace(lasting, &httptrace.ClientTrace{
		WroteRequest: func(wrote httptrace.WroteRequestInfo) { sent.Store(wrote.Err == nil) },
	}))
	if err != nil && sent.Load() && !isRefusal(err) {
		backup.NoteUnknownOutcome(ctx)
	}
	return err
}

// isRefusal reports whether an answer says that the request had no effect. A proxy that has stopped waiting may still
// pass it on.
func isRefusal(err error) bool {
	answer, _ := errors.AsType[minio.ErrorResponse](err)
	status := answer.StatusCode
	if foreign, found := errors.AsType[foreignAnswer](err); found {
		status = foreign.status
	}
	if status == http.StatusRequestTimeout || status == statusClientClosed {
		return false
	}
	return throttles(answer.Code) || (status >= http.StatusMultipleChoices && status < http.StatusInternalServerError)
}

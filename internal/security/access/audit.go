package access

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"golang.org/x/time/rate"
)

// Outcomes of an Event.
const (
	Done    = "done"
	Refused = "refused" // the caller lacked credentials or rights
	Failed  = "failed"
)

// Event is a line of the audit log. No field may hold a secret or a stored value. If a client gives an unknown user
// name, User stays empty, because that name may be a password typed in the wrong place.
type Event struct {
	User, Remote string
	TokenName    string `json:"token_name"`
	Listener     string // grpc, http, redis, etcd or admin
	Action       string // the command or call
	Target       string // the key or channel that the action affects, or a description of what it changes
	Outcome      string
	Cause        string
}

// Audit writes the audit log. It is safe for concurrent use.
type Audit struct {
	file     slog.Handler // nil if no audit log file is configured
	log      *slog.Logger
	refusals *rate.Limiter
	omitted  atomic.Uint64
	repeats  repeats
}

// OpenAudit returns an Audit that appends JSON lines to the given file. Events go to the logger instead if the path
// is empty or a write fails. The file is not kept open, so it can be rotated by renaming.
func OpenAudit(path string, log *slog.Logger) (*Audit, error) {
	a := &Audit{log: log, refusals: rate.NewLimiter(refusalsPerSecond, refusalBurst), repeats: repeats{series: map[Event]*series{}}}
	if path == "" {
		return a, nil
	}
	if _, err := appender(path).Write(nil); err != nil {
		return nil, fmt.Errorf("--audit-log: %w; name a file in a directory that this user can write", err)
	}
	a.file = slog.NewJSONHandler(appender(path), nil)
	return a, nil
}

// Record writes an event to the audit log, regardless of the log level.
//
// Two kinds of events are rate-limited: refused requests, and routine actions. Events over the limit are only counted,
// and the count is added to a later line.
func (a *Audit) Record(e Event) {
	repeated, ok := a.repeats.admit(e, time.Now())
	if !ok {
		return
	}
	limit := maxField
	if e.Outcome == Refused {
		if !a.refusals.Allow() {
			a.omitted.Add(1)
			return
		}
		limit = maxRefusalField
	}
	line := slog.NewRecord(time.Now(), slog.LevelInfo, "audit", 0)
	for _, field := range [][2]string{
		{"user", e.User},
		{"token_name", e.TokenName},
		{"remote", e.Remote},
		{"listener", e.Listener},
		{"action", e.Action},
		{"target", e.Target},
		{"outcome", e.Outcome},
		{"cause", e.Cause},
	} {
		if name, value := field[0], field[1]; value != "" {
			line.Add(name, printable(value[:min(len(value), limit)]))
		}
	}
	if n := a.omitted.Swap(0); n > 0 {
		line.Add("refusals_omitted", n)
	}
	if repeated > 0 {
		line.Add("repeats_omitted", repeated)
	}
	if a.file != nil {
		err := a.file.Handle(context.Background(), line)
		if err == nil {
			return
		}
		line.Add("audit_log_error", err)
	}
	_ = a.log.Handler().Handle(context.Background(), line) // if this fallback fails too, there is nowhere to report it
}

// printable quotes text that has unprintable characters, which could control a terminal or reorder a displayed line.
// JSON's escapes are not enough: they miss DEL, C1 and bidirectional controls, and jq -r undoes them.
func printable(text string) string {
	if utf8.ValidString(text) && !strings.ContainsFunc(text, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return text
	}
	return strconv.Quote(text)
}

// appender is an io.Writer that appends to the file with this path. It opens the file again for each write.
type appender string

func (path appender) Write(line []byte) (int, error) {
	f, err := os.OpenFile(string(path), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	return f.Write(line)
}

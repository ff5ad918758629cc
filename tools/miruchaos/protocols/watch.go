package protocols

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

// Watcher is a Client whose protocol has watches.
type Watcher interface {
	// Watch passes the current keys under a prefix to the callback, and then each change exactly once. It reconnects
	// until ctx ends. If the changes that it needs are no longer stored, it starts over with the current keys. It
	// returns why it ended.
	Watch(ctx context.Context, prefix string, apply func(client.Event)) error
}

// Watch passes the events for a key prefix to the callback. If the watch fails before its first event, Watch retries.
// It returns any later failure, because the Go client under test must resume an established watch by itself.
func (d grpcClient) Watch(ctx context.Context, prefix string, apply func(client.Event)) error {
	for established := false; ; {
		var failure error
		for event, err := range d.kv.Watch(ctx, client.Watch{Prefix: []byte(prefix), WithState: true}) {
			failure = err
			if err == nil {
				established = true
				apply(event)
			}
		}
		mayPass := errors.Is(failure, client.ErrTemporary) || errors.Is(failure, client.ErrUnknown)
		if established || !mayPass || ctx.Err() != nil {
			return failure
		}
	}
}

// reconnectAfter is the pause before an HTTP watch reconnects. It is shorter than a browser's pause, to keep the test
// fast.
const reconnectAfter = 100 * time.Millisecond

func (d httpClient) Watch(ctx context.Context, prefix string, apply func(client.Event)) error {
	source := &eventSource{apply: apply}
	for {
		if err := d.readEvents(ctx, prefix, source); err != nil {
			return err
		}
		select {
		case <-time.After(reconnectAfter):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// readEvents opens one HTTP watch, and passes its server-sent events to the eventSource. If the connection fails or
// ends, readEvents returns nil, and the caller reconnects.
func (d httpClient) readEvents(ctx context.Context, prefix string, source *eventSource) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, d.base+"/v1/watch?with_state=true&prefix="+url.QueryEscape(prefix), nil)
	if err != nil {
		return err
	}
	r.Header.Set("Accept", "text/event-stream")
	if source.lastID != "" {
		r.Header.Set("Last-Event-ID", source.lastID)
	}
	answer, err := d.client.Do(r)
	if err != nil {
		return nil // The router may be down during a fault. Returning nil makes the caller try again.
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		body, _ := io.ReadAll(io.LimitReader(answer.Body, maxAnswer))
		return fmt.Errorf("%s: %s", answer.Status, body)
	}
	return source.read(answer.Body)
}

// eventSource reads server-sent events, and applies each exactly once. Only some events carry an ID, and after a
// reconnect the server repeats all events since the last ID. To avoid duplicates, eventSource holds events back until
// the next ID arrives.
type eventSource struct {
	apply  func(client.Event)
	lastID string
}

var eventKinds = map[string]client.EventKind{
	"put": client.EventPut, "delete": client.EventDelete, "expire": client.EventExpire, "reset": client.EventReset, "ready": client.EventReady,
}

// read parses server-sent events until the connection ends. Each event ends with a blank line. If the connection ends
// before this line, the event is dropped, as it would be in a browser.
func (s *eventSource) read(body io.Reader) error {
	var held []client.Event
	fields := map[string]string{}
	for lines := bufio.NewScanner(body); lines.Scan(); {
		if name, value, ok := strings.Cut(lines.Text(), ":"); ok || name != "" {
			fields[name] = strings.TrimPrefix(value, " ")
			continue
		}
		event, err := parseEvent(fields["event"], fields["data"])
		if err != nil {
			return err
		}
		if event.Kind != 0 {
			held = append(held, event)
		}
		if id, ok := fields["id"]; ok {
			s.lastID = id
			for _, event := range held {
				s.apply(event)
			}
			held = held[:0]
		}
		clear(fields)
	}
	return nil
}

// parseEvent decodes a server-sent event. It returns the zero Event if the event says nothing about the keys.
func parseEvent(name, data string) (client.Event, error) {
	if name == "" {
		return client.Event{}, nil
	}
	var fields struct {
		Key, Value   string
		Version      uint64 `json:"version,string"`
		ValueOmitted bool   `json:"value_omitted"`
		Error        struct{ Reason string }
	}
	if err := json.Unmarshal([]byte(data), &fields); err != nil {
		return client.Event{}, fmt.Errorf("the event %s has the data %q: %w", name, data, err)
	}
	if kind, ok := eventKinds[name]; ok {
		record := client.Record{Key: []byte(fields.Key), Value: []byte(fields.Value), Version: fields.Version, ValueOmitted: fields.ValueOmitted}
		return client.Event{Kind: kind, Record: record}, nil
	}
	reason := kvpb.Reason(kvpb.Reason_value["REASON_"+fields.Error.Reason])
	if name != "failure" || (kvpb.RowOf(reason).Retry == kvpb.NoRetry && reason != kvpb.Reason_REASON_HISTORY_GONE) {
		return client.Event{}, fmt.Errorf("the event %s: %s", name, data)
	}
	return client.Event{}, nil
}

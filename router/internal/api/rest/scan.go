package rest

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// lines is the media type of an answer with one JSON value per line.
const lines = "application/x-ndjson"

func (h *handler) scan(w http.ResponseWriter, r *http.Request) {
	q := queryOf(r)
	scan := &kvpb.ScanRequest{
		Prefix: q.bytes("prefix"), Start: q.bytes("start"), End: q.bytes("end"),
		Limit: q.uint("limit"), Reverse: q.flag("reverse"), KeysOnly: q.flag("keys_only"), WithTypes: q.flagOr("with_types", true),
		PageToken: q.token("page_token"), Stale: q.stale(), Loose: q.flag("loose"),
	}
	if d := q.done(); d != nil {
		refuse(w, d)
		return
	}
	out := newScanOutput(w, r, h.config.WriteTimeout, scan.KeysOnly)
	err := h.config.KV.Records(r.Context(), scan, func(message *kvpb.ScanResponse) error {
		release, d := h.reserveScanned(r.Context(), message.Records)
		if d != nil {
			return kvpb.Error(d)
		}
		defer release()
		return out.send(message)
	})
	out.end(err)
}

// reserveScanned reserves memory for sending a batch of scanned records, from the budget for HTTP bodies. It counts
// only large records. The memory for small ones is already bounded by the limit on concurrent scans.
func (h *handler) reserveScanned(ctx context.Context, records []*kvpb.Record) (release func(), d *kvpb.ErrorDetail) {
	size := 0
	for _, r := range records {
		if len(r.Value) > partBytes {
			size += 2 * len(r.Value) // the value is held twice: as bytes, and as text
		}
	}
	if h.budget.Scarce() {
		h.budget.AwaitRoom(ctx, size)
	}
	return h.reserve(int64(size))
}

// scanOutput streams a scan's records to an HTTP client. It buffers at most one kvpb.ScanResponse, so a slow client
// slows down its scan. The output looks like this:
//
//	{"records":[
//	{"key":"a","value":"1","version":"281474976710657"},
//	{"key":"b","value":"2","version":"281474976710659"}
//	],"next_page_token":"AQ..."}
//
// The client can continue the scan with next_page_token, which is absent at the end of the range. A failure midway is
// reported in a field "error", because the HTTP status is already sent. The response is then aborted, so that a client
// which does not look for that field fails too.
//
// If asLines is set, the output is NDJSON: one line per record, and a last line for any token or error.
type scanOutput struct {
	w        http.ResponseWriter
	control  *http.ResponseController
	timeout  time.Duration // how long the client may take to read each chunk of the response
	keysOnly bool
	asLines  bool

	buf     bytes.Buffer
	encode  *json.Encoder // writes into the field buf
	records int
	token   []byte
	begun   bool
}

// scanEnd holds the JSON fields that end a scan's response, after the scanned records.
type scanEnd struct {
	NextPageToken string   `json:"next_page_token,omitempty"` // encoded in URL-safe base64
	Error         *failure `json:"error,omitempty"`
}

func newScanOutput(w http.ResponseWriter, r *http.Request, timeout time.Duration, keysOnly bool) *scanOutput {
	o := &scanOutput{
		w: w, control: http.NewResponseController(w), timeout: timeout, keysOnly: keysOnly,
		asLines: strings.Contains(r.Header.Get("Accept"), lines),
	}
	o.encode = json.NewEncoder(&o.buf)
	o.encode.SetEscapeHTML(false)
	return o
}

func (o *scanOutput) begin() {
	if o.begun {
		return
	}
	o.begun = true
	if o.asLines {
		o.w.Header().Set("Content-Type", lines)
		return
	}
	o.w.Header().Set("Content-Type", "application/json")
	o.buf.WriteString("{\"records\":[\n")
}

// send writes one batch of a scan's records to the HTTP response. It blocks if the client reads slowly.
func (o *scanOutput) send(message *kvpb.ScanResponse) error {
	o.begin()
	for _, r := range message.Records {
		if o.records > 0 && !o.asLines {
			o.buf.Truncate(o.buf.Len() - 1) // remove the newline after the previous record
			o.buf.WriteString(",\n")
		}
		if err := o.record(r); err != nil {
			return err
		}
		o.records++
	}
	o.token = message.NextPageToken
	return o.flush()
}

// record adds one scanned record to the response. A small record goes into the buffer, and a large one is sent at
// once.
func (o *scanOutput) record(r *kvpb.Record) error {
	if len(r.Value) <= partBytes {
		return o.encode.Encode(recordOf(r, o.keysOnly))
	}
	if err := o.control.SetWriteDeadline(time.Now().Add(o.timeout)); err != nil {
		return err
	}
	if _, err := o.buf.WriteTo(o.w); err != nil {
		return err
	}
	o.buf.WriteByte('\n')
	return encodeInParts(o.w, recordOf(r, o.keysOnly))
}

// flush sends the buffered output to the client. In a JSON array it holds back the final newline, because the next
// record must insert a comma before that newline.
func (o *scanOutput) flush() error {
	if err := o.control.SetWriteDeadline(time.Now().Add(o.timeout)); err != nil {
		return err
	}
	n := o.buf.Len()
	if !o.asLines && n > 0 {
		n--
	}
	if _, err := o.w.Write(o.buf.Next(n)); err != nil {
		return err
	}
	return o.control.Flush()
}

// end completes the response to a scan. It appends a page token if the scan can be continued, and the error if the
// scan has failed. If the scan failed before any output, the client gets an ordinary error response instead.
func (o *scanOutput) end(err error) {
	if err != nil && !o.begun {
		refuse(o.w, detailOf(err))
		return
	}
	o.begin()
	end := scanEnd{NextPageToken: base64.RawURLEncoding.EncodeToString(o.token)}
	if err != nil {
		f := failureOf(detailOf(err))
		end.Error = &f
	}
	encoded, _ := json.Marshal(end) // cannot fail for these field types
	fields := string(encoded[1 : len(encoded)-1])
	switch {
	case o.asLines && fields != "":
		o.buf.WriteString("{" + fields + "}\n")
	case !o.asLines && fields != "":
		o.buf.WriteString("]," + fields + "}\n")
	case !o.asLines:
		o.buf.WriteString("]}\n")
	}
	_ = o.control.SetWriteDeadline(time.Now().Add(o.timeout)) // If this fails, the write that follows fails too.
	_, _ = io.Copy(o.w, &o.buf)                               // an error only means that the client has gone
	if err != nil {
		_ = o.control.Flush()
		panic(http.ErrAbortHandler)
	}
}

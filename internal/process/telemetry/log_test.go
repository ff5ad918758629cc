package telemetry

import (
	"bytes"
	"encoding/json"
	"errors"
	"testing"
)

func TestJSONLogsEscapeWhatIsNotPrintable(t *testing.T) {
	const unprintable = "\x7f\u009b\u202e\U000e0001"
	var out bytes.Buffer
	log, _ := NewLogger(&out, "info", "json")
	log.Info("ä", "cause", errors.New(`\`+unprintable))
	var got struct{ Cause string }
	if err := json.Unmarshal(out.Bytes(), &got); err != nil || got.Cause != `\`+unprintable || bytes.ContainsAny(out.Bytes(), unprintable) {
		t.Errorf("logged %q (%v)", &out, err)
	}
}

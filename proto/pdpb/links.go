package pdpb

import (
	"fmt"
	"regexp"
	"strings"
	"time"
)

var statusPrefix = regexp.MustCompile(`^.*?rpc error: code = \w+ desc = `)

// NewBrokenLink builds a report that this process's messages do not reach the given store. It converts the text of
// the cause to valid UTF-8, because protobuf would otherwise refuse to encode the whole report.
func NewBrokenLink(store uint64, brokenFor time.Duration, cause error) *BrokenLink {
	text := strings.ToValidUTF8(statusPrefix.ReplaceAllString(cause.Error(), ""), "?")
	return &BrokenLink{Store: store, ForMs: uint64(max(0, brokenFor.Milliseconds())), Cause: fmt.Sprintf("%.300s", text)}
}

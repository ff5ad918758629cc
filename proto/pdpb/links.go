package pdpb

import (
	"fmt"
	"regexp"
	"strings"
	"time"
)

var statusPrefix = regexp.MustCompile(`^.*?rpc error: code = \w+ desc = `)

// NewBrokenLink describes a broken link. The cause may be any error. The error's text is converted to valid UTF-8,
// because protobuf would otherwise refuse to encode the whole report.
func NewBrokenLink(store uint64, brokenFor time.Duration, cause error) *BrokenLink {
	text := strings.ToValidUTF8(statusPrefix.ReplaceAllString(cause.Error(), ""), "?")
	return &BrokenLink{Store: store, ForMs: uint64(max(0, brokenFor.Milliseconds())), Cause: fmt.Sprintf("%.300s", text)}
}

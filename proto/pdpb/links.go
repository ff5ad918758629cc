package pdpb

import (
	"fmt"
	"regexp"
	"strings"
	"time"
)

var statusPrefix = regexp.MustCompile(`^.*?rpc error: code = \w+ desc = `)

// NewBrokenLink describes a broken link. The cause may be any error. Its text is made valid UTF-8, because the whole
// report could not be sent otherwise.
func NewBrokenLink(store uint64, brokenFor time.Duration, cause error) *BrokenLink {
	text := strings.ToValidUTF8(statusPrefix.ReplaceAllString(cause.Error(), ""), "?")
	return &BrokenLink{Store: store, ForMs: uint64(max(0, brokenFor.Milliseconds())), Cause: fmt.Sprintf("%.300s", text)}
}

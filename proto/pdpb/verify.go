package pdpb

import "strings"

// Word returns the result of verifying a replica as one word, such as "good", for output and metrics.
func (v VerifyVerdict) Word() string {
	return strings.ToLower(strings.TrimPrefix(v.String(), "VERIFY_VERDICT_"))
}

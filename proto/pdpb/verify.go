package pdpb

import "strings"

// Word names a verdict in output and in metrics, such as "good".
func (v VerifyVerdict) Word() string {
	return strings.ToLower(strings.TrimPrefix(v.String(), "VERIFY_VERDICT_"))
}

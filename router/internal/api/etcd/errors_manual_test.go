package etcd

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

func TestTheManualQuotesErrorsThatThePortSends(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/guides/questions.md")
	if err != nil {
		t.Fatal(err)
	}
	sent := []error{rpctypes.ErrGRPCUserEmpty} // see refusalOfLogin
	sent = slices.AppendSeq(sent, maps.Values(errorOfRefusal))
	sent = slices.AppendSeq(sent, maps.Values(errorOfReason))
	quotes := regexp.MustCompile("`(etcdserver: [^`]+)`").FindAllStringSubmatch(string(page), -1)
	if len(quotes) == 0 {
		t.Fatal("the page quotes no error of etcd")
	}
	for _, quote := range quotes {
		if !slices.ContainsFunc(sent, func(err error) bool { return rpctypes.ErrorDesc(err) == quote[1] }) {
			t.Errorf("the port never sends %q", quote[1])
		}
	}
}

package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/security/authority"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestTenantsSpreadOverTheRoutersThatOtherMachinesReach(t *testing.T) {
	routers := []*pdpb.RouterReport{{}, {EtcdAddr: "127.0.0.1:2379"}, {EtcdAddr: "127.0.0.1:2379"}}
	if got := etcdServers("k8s", routers, false); got != "http://127.0.0.1:2379" {
		t.Errorf("on one machine, the servers are %s", got)
	}
	for i := range 6 {
		routers = append(routers, &pdpb.RouterReport{EtcdAddr: fmt.Sprintf("r%d:2379", i)})
	}
	tenants := map[string]int{}
	for i := range 100 {
		for url := range strings.SplitSeq(etcdServers(fmt.Sprint("k", i), routers, true), ",") {
			tenants[url]++
		}
	}
	for url, n := range tenants {
		if !strings.HasPrefix(url, "https://r") || n < 30 || n > 70 {
			t.Errorf("%s has %d of 100 tenants", url, n)
		}
	}
}

func TestATenantsCertificateNeedsTheClustersAuthority(t *testing.T) {
	ours, foreign := authority.Dir(t.TempDir()), authority.Dir(t.TempDir())
	for _, dir := range []authority.Dir{ours, foreign} {
		if err := dir.Init(authority.Days(1)); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		isEtcd  bool
		trusted string
		issuer  authority.Dir
		want    string
	}{
		{true, ours.CA(), ours, "<nil>"},
		{true, ours.CA(), foreign, "Never add a tenant's CA"},
		{true, ours.CA(), authority.Dir(t.TempDir()), "does not exist"},
		{true, "", ours, "needs a cluster with TLS"},
		{false, ours.CA(), ours, "add --etcd"},
	} {
		e := &env{}
		e.TLS = tlsconfig.Files{CA: c.trusted}
		if err := e.checkIssuer(&pdpb.Namespace{Etcd: c.isEtcd}, c.issuer); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("got %v, want %q", err, c.want)
		}
	}
}

func TestATenantsCertificateNeedsRolesInEveryProcess(t *testing.T) {
	processes := []*pdpb.ProcessStatus{{Report: &pdpb.ProcessReport{Name: "router at r:7400", RequiresRole: true}}}
	if err := checkRolesRequired(processes); err != nil {
		t.Error(err)
	}
	processes = append(processes, &pdpb.ProcessStatus{Report: &pdpb.ProcessReport{Name: "store at s:7610"}})
	if err := checkRolesRequired(processes); !strings.Contains(fmt.Sprint(err), "store at s:7610") {
		t.Errorf("a store without roles gives %v", err)
	}
}

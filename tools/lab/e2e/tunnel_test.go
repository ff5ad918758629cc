package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
)

const viewingCalls = " WhoAmI ListNamespaces ClusterStatus ListStores ListShards PlanBalance ListOperators ListEvents ListSchedulers Why GetConfig"

// beginBehindTunnel starts a cluster whose advertised addresses lead nowhere, as for a client outside
// of its network.
func (c console) beginBehindTunnel() {
	for i, p := range []*process{c.pd, c.router} {
		p.spec.Args = append(p.spec.Args, fmt.Sprintf("--advertise-addr=127.0.0.1:%d", i+1), fmt.Sprintf("--audit-log=%s/audit-%d", c.dir, i))
	}
	c.begin()
}

// atRouter runs a line once, with only the router's address.
func (c console) atRouter(line string, code int, text string) {
	c.t.Helper()
	if got := miructl(c.t, "", c.router.addr, c.words(line)...); got.code != code || !strings.Contains(got.out+got.err, text) {
		c.t.Errorf("miructl %s: want exit code %d and %q, got %+v", line, code, text, got)
	}
}

func TestEndToEndOneRoutersAddressIsEnoughAndGrantsNothing(t *testing.T) {
	authority := tlstest.NewAuthority(t)
	c, asNode := planProtected(t, authority)
	c.beginBehindTunnel()

	c.run("kv put greeting hello", "user add ops --role monitor --no-password")
	c.save("ann", "user add ann --generate-password")
	ann := c.save("ann", "user passwd --generate-password --user ann --password-file @ann")
	admin := c.save("admin", "auth reset-admin --generate-password"+asNode)
	c.atRouter("backup create @backup --users", 0, "1 key")
	c.run("kv del greeting", "backup restore @backup --settings", "top", "client ls", "store ls", "shard ls", "op ls")
	c.atRouter("kv get greeting", 0, "hello")
	c.atRouter("user ls --user ann --password-file @ann", 3, "needs the role admin")
	c.expect("cluster health", 0, "healthy") // at the driver's address, which it does not advertise either

	basic := func(user, password string) []string {
		return []string{pdclient.AuthorizationKey, dial.Header(user, password, "")}
	}
	none, node := authority.Anonymous(), authority.Node(t)
	forged := []string{pdclient.OriginKey, `{"node":true,"trusted":true,"user":"admin"}`, "miruvor-member-bin", "store at a:1"}
	for name, caller := range map[string]forwardingCase{
		"no credentials":          {files: none},
		"wrong password":          {files: none, headers: basic("admin", ann)},
		"node with a password":    {files: node, headers: basic("ann", ann), only: "WhoAmI SetPassword ListNamespaces"},
		"unknown certificate":     {files: authority.Client(t, "bob")},
		"user":                    {files: none, headers: basic("ann", ann), only: "WhoAmI SetPassword ListNamespaces"},
		"monitor's certificate":   {files: authority.Client(t, "ops"), only: viewingCalls},
		"administrator":           {files: none, headers: basic("admin", admin), all: true},
		"node":                    {files: node, all: true, except: "SetPassword"},
		"user with an origin":     {files: none, headers: append(basic("ann", ann), forged...), only: "WhoAmI SetPassword ListNamespaces"},
		"user that forwards":      {files: none, headers: slices.Concat(basic("ann", ann), forged, []string{pdclient.ForwardedByKey, "a"})},
		"user that names another": {files: none, headers: append(basic("ann", ann), pdclient.UserKey, tlsconfig.NodeName)},
		"node that names a user":  {files: node, headers: []string{pdclient.UserKey, "ann"}},
	} {
		t.Run(name, func(t *testing.T) { caller.check(t, c.router.addr) })
	}

	c.expectAudit(0, `"user":"ann"`, `"action":"SetPassword"`, `"outcome":"done"`)
	c.expectAudit(0, `"user":"admin"`, `"action":"RaiseLevel"`, `"outcome":"done"`)
	c.expectAudit(1, `"user":"ops"`, `"action":"steer_store"`, `"outcome":"refused"`)
	if metrics, _ := get("http://" + c.router.metrics + "/metrics"); !strings.Contains(metrics.body, `miruvor_router_admin_calls_total{code="PermissionDenied"}`) {
		t.Error("the router counts no refused call")
	}
}

// A firewall around the placement driver may be all that protects an open cluster.
func TestEndToEndAnOpenClusterIsAdministeredThroughARouterOnlyWithAdminActions(t *testing.T) {
	t.Parallel()
	c := console{planCluster(t, 1, 2, fewReplicas), t.TempDir()}
	c.beginBehindTunnel()
	forwardingCase{only: viewingCalls}.check(t, c.router.addr)
	c.atRouter("halt --timeout 1s", 5, "--admin-actions")

	c.router.stop()
	c.router.spec.Args = append(c.router.spec.Args, "--admin-actions")
	c.router.start()
	c.awaitHealthy()
	forwardingCase{all: true, except: "SetPassword"}.check(t, c.router.addr)
	c.expectAudit(1, `"action":"raise_level"`, `"outcome":"done"`)
}

// forwardingCase is a caller, and the methods that it may call through a router.
type forwardingCase struct {
	files        tlsconfig.Files
	headers      []string
	all          bool
	only, except string
}

// check sends an empty request to every method of the placement driver.
func (f forwardingCase) check(t *testing.T, router string) {
	t.Helper()
	creds, _ := f.files.Client()
	conn, err := grpc.NewClient(router, grpc.WithTransportCredentials(creds))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(t.Context(), f.headers...), time.Minute)
	defer cancel()
	never := strings.Fields("Discover Register Heartbeat WatchRoutes AttachRouter OfferRecords ReplaceStore CheckRebuilt AnswerKeptCall " + f.except)
	for _, method := range driverMethods() {
		newRequest, newResponse, _ := pdclient.Messages(method)
		err := conn.Invoke(ctx, method, newRequest(), newResponse())
		name := path.Base(method)
		want := (f.all && !slices.Contains(never, name)) || slices.Contains(strings.Fields(f.only), name)
		refused := slices.Contains([]codes.Code{codes.Unauthenticated, codes.PermissionDenied, codes.Unimplemented}, grpcstatus.Code(err))
		served := err == nil || (!refused && pdclient.Refused(err)) // the empty request may be invalid
		if (want && !served) || (!want && !refused) {
			t.Errorf("%s: want it served: %v, got %v", name, want, err)
		}
	}
}

func driverMethods() (methods []string) {
	for _, service := range []grpc.ServiceDesc{pdpb.PD_ServiceDesc, pdpb.Placement_ServiceDesc, pdpb.Access_ServiceDesc} {
		for _, m := range service.Methods {
			methods = append(methods, "/"+service.ServiceName+"/"+m.MethodName)
		}
		for _, s := range service.Streams {
			methods = append(methods, "/"+service.ServiceName+"/"+s.StreamName)
		}
	}
	return methods
}

// expectAudit looks for a line with all parts in the audit log of the driver (0) or the router (1).
func (c console) expectAudit(of int, parts ...string) {
	c.t.Helper()
	text, _ := os.ReadFile(fmt.Sprintf("%s/audit-%d", c.dir, of))
	for line := range strings.Lines(string(text)) {
		if !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(line, part) }) {
			return
		}
	}
	c.t.Errorf("audit log %d has no line with %s", of, parts)
}

func TestEndToEndWithoutAMajorityOfDriversMiructlPointsToTheRouters(t *testing.T) {
	t.Parallel()
	c, drivers := planDrivers(t)
	var profile []string
	for _, d := range drivers {
		d.start()
		profile = append(profile, d.addr)
	}
	for _, p := range append(c.stores, c.router) {
		p.start()
	}
	c.awaitHealthy()
	c.ctl("kv", "put", "greeting", "hello")
	// A follower survives, which still knows the address of the dead leader.
	survivor := (slices.Index(drivers, leading(t, drivers, drivers[0].addr)) + 1) % len(drivers)
	killAll(slices.Delete(slices.Clone(drivers), survivor, survivor+1)...)

	onlyDrivers := strings.Join(profile, ",")
	for endpoints, words := range map[string][]string{onlyDrivers: {"kv", "get", "greeting"}, c.router.addr: {"cluster", "status"}} {
		eventually(t, time.Minute, "the cause to be named", func() error {
			got := miructl(t, "", endpoints, append(words, "--timeout=500ms")...)
			if got.code != 5 || !strings.Contains(got.err, "have no leader") || strings.Contains(got.err, "--endpoints ROUTER") != (endpoints == onlyDrivers) {
				return errors.New(got.err)
			}
			return nil
		})
	}
	if got := miructl(t, "", onlyDrivers+","+c.router.addr, "kv", "get", "greeting"); !strings.Contains(got.out, "hello") {
		t.Errorf("with a router after the drivers: %+v", got)
	}
}

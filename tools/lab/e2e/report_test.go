package e2e

import (
	"archive/tar"
	"compress/gzip"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/security/authority"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/proto/diagpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

const (
	// reportMarker is part of everything that must stay out of a report.
	reportMarker = "hushmarker"
	reportPages  = "version.txt flags.json readiness.txt metrics.txt goroutine.pprof heap.pprof"
)

func TestEndToEndAReportHasEveryProcessAndNoSecret(t *testing.T) {
	ca := tlstest.NewAuthority(t)
	c, _ := planProtected(t, ca)
	os.WriteFile(c.dir+"/admin", []byte("hushmarker-password"), 0o600)
	c.stores[0].spec.Args = append(c.stores[0].spec.Args, "--label=zone=hushmarker-zone")
	c.router.spec.Args = append(c.router.spec.Args, c.words("--slow-request=1ns --audit-log=@audit-1 --pid-file=@hushmarker --http-hosts=hushmarker")...)
	t.Setenv("AWS_SECRET_ACCESS_KEY", "hushmarker-s3")
	c.begin()
	c.run("kv put hushmarker-key hushmarker-value", "kv get hushmarker-key", "role add hushmarker-role", "role grant hushmarker-role read hushmarker/",
		"user add hushmarker-user --no-password --role monitor --role hushmarker-role")
	token := c.save("token", "token create hushmarker-user hushmarker-token")
	c.expect("kv put hushmarker-refused 1 --token-file @token", 3, "hushmarker")
	client := identity{token: token, files: ca.Anonymous()}.connect(t, c.router)
	client.converse("hushmarker", "ERR", "CLIENT SETNAME hushmarker", "OK")
	client.request("GET /hushmarker")
	client.request("HUSHMARKER /v1/kv/hushmarker")
	node := ca.Node(t)
	failed := &pdpb.BackupStatus{Location: "s3://ann:hushmarker@bucket/a", IntervalMs: 60_000, Error: "read hushmarker-key: denied"}
	if _, err := pdpb.NewPlacementClient(c.pd.dialWith(node, "")).ReportBackup(t.Context(), &pdpb.ReportBackupRequest{Backup: failed}); err != nil {
		t.Fatal(err)
	}
	c.expect("cluster health", 0, "hushmarker-key")
	if !testing.Short() { // namespaces and their metrics take seconds to appear
		c.expect("namespace create hushmarker-space", 0, "")
		eventually(t, time.Minute, "the marker in the metrics", func() error {
			if page, _ := get("http://" + c.pd.metrics + "/metrics"); !strings.Contains(page.body, reportMarker) {
				return errors.New("no label has it")
			}
			return nil
		})
	}

	r := c.bugReport(c.router.addr, "--profile-time=1s", 0, "Nothing is missing.", "backup_failed")
	r.expectPages(reportPages+" cpu.pprof", c.all()...)
	r.expectText("cluster/settings.json", "placement.replicas")
	r.expectText(c.router.reportFile("flags.json"), `"slow-request": "1ns"`)
	r.expectText(c.stores[0].reportFile("goroutine.pprof"), "kvnode.(*Node).Run")
	key, _ := os.ReadFile(node.Key)
	r.expectNone(reportMarker, token, strings.Split(string(key), "\n")[2])
	c.expectAudit(1, `"user":"admin"`, `"action":"get_page"`, "heap of "+c.stores[0].addr)

	admin := c.save("token", "token create admin report")
	c.expect("kv get hushmarker-key --token-file @token", 0, "")
	for _, p := range c.all() {
		c.router.expectProfile(p.addr, ca.Anonymous(), "", codes.Unauthenticated)
		c.router.expectProfile(p.addr, ca.Anonymous(), token, codes.PermissionDenied)
		p.expectProfile("", node, "", codes.OK)
	}
	c.router.expectProfile(c.pd.addr, ca.Anonymous(), admin, codes.OK)
	c.router.expectProfile(c.pd.metrics, ca.Anonymous(), admin, codes.NotFound)
	c.router.expectProfile("", ca.Client(t, "stranger"), "", codes.Unauthenticated)
	c.pd.expectProfile("", ca.Anonymous(), "", codes.PermissionDenied)
	c.pd.expectProfile("", ca.Client(t, "hushmarker-user"), "", codes.PermissionDenied)
}

func TestEndToEndAReportOfABrokenClusterSaysWhatIsMissing(t *testing.T) {
	skipIfShort(t)
	cl, drivers := planDrivers(t)
	c, ca := console{cl, t.TempDir()}, tlstest.NewAuthority(t)
	node := ca.Node(t)
	asNode := fmt.Sprintf(" --tls-ca=%s --tls-cert=%s --tls-key=%s", node.CA, node.Cert, node.Key)
	os.WriteFile(c.dir+"/admin", []byte(reportMarker), 0o600)
	os.WriteFile(c.dir+"/profile", fmt.Appendf(nil, "tls_ca: %s\npassword_file: %s/admin\n", node.CA, c.dir), 0o600)
	t.Setenv("MIRUVOR_PROFILE", c.dir+"/profile")
	t.Setenv("MIRUVOR_PD_ADMIN_PASSWORD_FILE", c.dir+"/admin")
	for _, p := range append(c.all(), drivers[1:]...) {
		p.spec.Args = append(p.spec.Args, c.words("--tls-require-role --tls-client-auth=optional"+asNode)...)
		p.start()
	}
	c.awaitHealthy()
	c.bugReport(c.pd.addr, "", 0).expectPages(reportPages, append(c.all(), drivers...)...)

	const brief = "--timeout=5s"
	c.stores[1].child.Signal(syscall.SIGSTOP)
	c.bugReport(c.router.addr, brief, 7, "through router "+c.router.addr+": no answer in time").expectPages(reportPages, c.stores[0], c.stores[2])

	killAll(drivers[1], drivers[2], c.stores[1])
	c.expect("cluster status --timeout=1s", 5, "no leader")
	r := c.bugReport(c.pd.addr+","+c.router.addr, brief, 7, "have no leader", "connection refused")
	r.expectPages(reportPages, c.pd, c.router, c.stores[0], c.stores[2])

	c.router.kill()
	c.bugReport(c.pd.addr, brief+asNode, 7, "--metrics-addrs").expectPages(reportPages, c.pd)

	killAll(c.all()...)
	c.atRouter("cluster report @last.tar.gz -o json", 7, `"why": "no endpoint has answered"`)
	c.atRouter("cluster report @last.tar.gz", 2, "exists")
}

func TestEndToEndAReportNamesARouterThatIsLost(t *testing.T) {
	skipIfShort(t)
	c := console{startCluster(t, 1, 2, fewReplicas), t.TempDir()}
	c.expect("kv put a 1", 0, "")
	c.router.kill()
	c.expect("cluster health", 6, "announced no stop")
	c.bugReport(c.pd.addr, "", 7, "router at "+c.router.addr+": no answer")
}

func TestEndToEndAReportShowsExpiredCertificates(t *testing.T) {
	skipIfShort(t)
	ca := tlstest.NewAuthority(t)
	c, _ := planProtected(t, ca)
	c.begin()
	template, _ := authority.Node()
	if _, err := ca.Issue("node", template, authority.Validity{From: time.Now().Add(-time.Hour), Until: time.Now().Add(15 * time.Second)}); err != nil {
		t.Fatal(err)
	}
	c.expect("cluster status --timeout=1s", 5, "expired")
	store := &process{addr: c.stores[0].metrics}
	c.bugReport(c.pd.addr, "--metrics-addrs="+store.addr, 7, "its certificate has expired").expectPages(reportPages, store)
}

func TestEndToEndAnOpenClusterGivesProfilesOnlyToItsOwnMachine(t *testing.T) {
	skipIfShort(t)
	c := console{planCluster(t, 1, 2, fewReplicas), t.TempDir()}
	c.router.spec.Args = append(c.router.spec.Args, "--admin-actions")
	c.begin()
	for _, p := range c.all() {
		p.expectProfile("", tlsconfig.Files{}, "", codes.PermissionDenied)
		c.router.expectProfile(p.addr, tlsconfig.Files{}, "", codes.PermissionDenied)
	}
	c.bugReport(c.router.addr, "", 0).expectPages(reportPages, c.all()...)
}

// bugReport holds the files of an archive by their names. Profiles are decompressed.
type bugReport struct {
	t     *testing.T
	files map[string]string
}

// bugReport runs the command, and expects the exit code and the texts in the summary.
func (c console) bugReport(endpoints, flags string, code int, summary ...string) bugReport {
	c.t.Helper()
	got := miructl(c.t, "", endpoints, c.words("cluster report - --timeout=2m --profile-time=0 "+flags)...)
	if got.code != code {
		c.t.Fatalf("exit code %d, want %d:\n%s", got.code, code, got.err)
	}
	r := bugReport{c.t, map[string]string{}}
	archive := tar.NewReader(strings.NewReader(r.gunzip(got.out)))
	for header, err := archive.Next(); err != io.EOF; header, err = archive.Next() {
		if err != nil {
			c.t.Fatal(err)
		}
		content, _ := io.ReadAll(archive)
		if r.files[header.Name] = string(content); path.Ext(header.Name) == ".pprof" {
			r.files[header.Name] = r.gunzip(string(content))
		}
	}
	c.t.Log(r.file("summary.txt"))
	for _, text := range summary {
		r.expectText("summary.txt", text)
	}
	r.expectNone(reportMarker)
	return r
}

func (r bugReport) gunzip(compressed string) string {
	in, err := gzip.NewReader(strings.NewReader(compressed))
	if err != nil {
		r.t.Fatal(err)
	}
	content, err := io.ReadAll(in)
	if err != nil {
		r.t.Fatal(err)
	}
	return string(content)
}

func (r bugReport) file(suffix string) string {
	for name, content := range r.files {
		if strings.HasSuffix(name, suffix) {
			return content
		}
	}
	return ""
}

func (r bugReport) expectText(file, text string) {
	r.t.Helper()
	if content := r.file(file); content == "" || !strings.Contains(content, text) {
		r.t.Errorf("%s is missing, or lacks %q", file, text)
	}
}

func (r bugReport) expectPages(pages string, of ...*process) {
	r.t.Helper()
	for _, p := range of {
		for page := range strings.FieldsSeq(pages) {
			r.expectText(p.reportFile(page), "")
		}
	}
}

// expectNone also searches for hex, and for base64 at each of its three alignments.
func (r bugReport) expectNone(secrets ...string) {
	r.t.Helper()
	for _, secret := range secrets {
		forms := []string{secret, hex.EncodeToString([]byte(secret))}
		for skip := range 3 {
			whole := []byte(secret[skip : len(secret)-(len(secret)-skip)%3])
			forms = append(forms, base64.StdEncoding.EncodeToString(whole), base64.URLEncoding.EncodeToString(whole))
		}
		for name, content := range r.files {
			text := strings.ToLower(name + content)
			for _, form := range forms {
				if strings.Contains(text, strings.ToLower(form)) {
					r.t.Errorf("%s has %s as %s", name, secret, form)
				}
			}
		}
	}
}

func (p *process) reportFile(page string) string {
	return strings.ReplaceAll(p.addr, ":", "-") + "/" + page
}

func (p *process) dialWith(files tlsconfig.Files, token string) *grpc.ClientConn {
	creds, _ := files.Client()
	conn, err := dial.GRPC(p.addr, grpc.WithTransportCredentials(creds), dial.Authorization("", "", token))
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() { conn.Close() })
	return conn
}

// expectProfile asks p for the heap profile of the process at an address, or for its own.
func (p *process) expectProfile(of string, files tlsconfig.Files, token string, want codes.Code) {
	p.t.Helper()
	req := &diagpb.GetPageRequest{Page: diagpb.Page_PAGE_HEAP_PROFILE, Process: of}
	if _, err := diagpb.NewDiagnosticsClient(p.dialWith(files, token)).GetPage(p.t.Context(), req); grpcstatus.Code(err) != want {
		p.t.Errorf("the profile of %q at %s: %v, want %v", of, p.spec.Name, err, want)
	}
}

package e2e

import (
	"errors"
	"io"
	"syscall"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/tlstest"
)

func TestEndToEndABackupThatExitsWithZeroIsWholeAndOfOneMoment(t *testing.T) {
	to, _, _ := protectedConsole(t)
	from, _, _ := protectedConsole(t)
	from.run("kv put fruit apple", "namespace create shop")
	from.save("reader", "user add reader --role readonly --generate-password")
	asReader := " --user reader --password-file " + from.dir + "/reader"

	expectText(t, from.ctl(from.words("backup create @read"+asReader)...), "; one moment; holds keys, namespaces, settings\n")
	expectText(t, from.ctl(from.words("backup create @whole")...), "; one moment; holds keys, namespaces, settings, users\n")
	from.run("backup ls --verify @read @whole", "backup create @scan --cut=off")
	from.expect("backup ls --verify @scan", 7, "not of one moment")
	from.expect("backup restore @scan --namespace shop --replace --yes", 7, "nothing was restored")

	from.pd.kill()
	from.atRouter("backup create @unchecked --timeout 1s", 7, "could not check itself")
	from.expect("backup ls --verify @unchecked", 7, "could not check itself")

	t.Setenv("MIRUVOR_PROFILE", to.dir+"/profile")
	to.expect("backup restore --dry-run "+from.dir+"/scan", 7, "not of one moment")
	to.expect("backup restore --dry-run "+from.dir+"/unchecked", 7, "lacks the users")
	to.run("user add eve --no-password")
	to.expect("backup restore --dry-run "+from.dir+"/whole", 7, "the cluster has users or roles of its own")
	to.run("user remove eve")
	expectText(t, to.ctl("backup", "restore", from.dir+"/whole"), "applied: user reader", "skipped: user admin")
	to.expect("kv get fruit"+asReader, 0, "apple")
	to.expect("auth status", 0, "user: admin")
}

func TestEndToEndAReaderBacksUpAStandbyAtOneMomentOfItsPrimary(t *testing.T) {
	skipIfShort(t)
	authority := tlstest.NewAuthority(t)
	standby, primary := startRegion(t, authority), startRegion(t, authority)
	primary.save("reader", "user add reader --role readonly --generate-password")
	primary.write(0, 100)
	primary.protect(standby)
	standby.use().expect("cluster status", 0, "standby")
	standby.expect("backup create @copy --user reader --password-file "+primary.dir+"/reader", 0, "; one moment;")
}

// The placement driver is suspended, so the restore compares the keys, but cannot close the namespace yet.
func TestEndToEndAChangeOfTheLayoutKeepsAWriteThatFollowsItsComparison(t *testing.T) {
	skipIfShort(t)
	s := startReplacedShop(t, tlstest.NewAuthority(t))
	s.run("backup create @now")
	s.worker.digest() // The metric appears with the first scan.
	scans := func() float64 { return s.router.metric(t, "miruvor_router_requests_total", `call="scan`) }
	var before float64
	cmd, said := s.confirmAfter("@now --spread --timeout 1m", func() {
		before = scans()
		s.pd.child.Signal(syscall.SIGSTOP)
	})
	eventually(t, time.Minute, "the comparison", func() error {
		if scans() == before {
			return errors.New("no scan has ended")
		}
		return nil
	})
	s.expectReply("set added 1", "OK")
	s.pd.child.Signal(syscall.SIGCONT)
	text, _ := io.ReadAll(said)
	if cmd.Wait(); cmd.ProcessState.ExitCode() != 7 {
		t.Errorf("the restore has ended with %v: %s", cmd.ProcessState, text)
	}
	s.expectReply("get added", "1<nil>")
	s.expectReply("set later 1", "OK")
	s.expect("namespace show shop", 0, "one shard")
}

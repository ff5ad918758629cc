package e2e

import (
	"strings"
	"testing"
)

// Stores 2 and 3 acknowledge writes while store 1 is down, and are then declared dead.
func TestEndToEndRunbookADeadStoreReturns(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := newSite(t)
	if s == nil {
		return
	}
	s.deploy()
	s.on(1, "miructl namespace create shop --with-user >token; miructl kv put price 1; systemctl stop miruvor-kvnode")
	s.await(1, "miructl kv put price 2 && miructl kv put cart apple --namespace shop")
	s.on(1, `seq -f 'lost/%g' 200 | sed 's/$/\tv/' | miructl kv load -`)
	for _, machine := range []int{2, 3} {
		s.on(machine, `touch /run/hold-miruvor-kvnode; pid=$(systemctl show --property=MainPID --value miruvor-kvnode)
			test "$pid" -gt 1 && kill -9 "$pid"`)
	}
	s.on(1, "systemctl start miruvor-kvnode")
	s.runbook("disasters.md", "Force the recovery of a shard").finish()
	if found := s.await(1, "miructl kv scan --prefix lost/"); strings.Contains(found, "lost/") {
		t.Fatalf("the recovery has not lost the writes:\n%s", found)
	}

	s.on(2, "rm /run/hold-miruvor-kvnode")
	s.await(2, "test $(journalctl -u miruvor-kvnode | grep -c 'was removed') -ge 3") // its restarts must delete nothing
	r := s.runbook("kept-copies.md", "A dead store returns")
	r.next("journalctl")
	r.next("systemctl disable")
	const fingerprint = "find /var/lib/miruvor/kvnode /dev/shm -printf '%p %s %T@\\n' | sort"
	before := s.on(2, fingerprint)
	r.next("miructl kept ls")
	r.next("miructl kept backup")
	if after := s.on(2, fingerprint); after != before {
		t.Errorf("the store's files were\n%s\nand are\n%s", before, after)
	}
	r.next("miructl backup ls")
	preview, _ := r.next("miructl backup restore")
	expectText(t, preview, "price") // as a key that differs
	r.finish()

	expectText(t, s.on(1, "miructl kv scan --prefix lost/ | grep -c lost/"), "200")
	expectText(t, s.on(1, "miructl kv get cart --token-file token"), "apple")
}

// The application reaches the cluster by a name that only --cert-host puts into the certificates.
func TestEndToEndRunbookAllDataIsLost(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := newSite(t)
	if s == nil {
		return
	}
	s.deploy("--cert-host kv.example.com --reads-lease")
	s.on(1, `set -e; mkdir /mnt/backups/app; cp miruvor-cluster/ca.pem /mnt/backups/app
		miructl namespace create shop --with-user >/mnt/backups/app/token; miructl namespace create etcd --etcd
		miructl kv put cart apple --namespace shop; miructl config set store.down-after 30m
		miructl cluster check --accept etcd; miructl cluster init 10.0.0.1 10.0.0.2 10.0.0.3 --etcd; cp -a miruvor-cluster /mnt/backups/safe-place`)
	for machine := 1; machine <= 3; machine++ {
		s.destroy(machine)
	}
	for machine := 1; machine <= 3; machine++ {
		s.addMachine(machine)
	}
	s.on(1, "cp -a /mnt/backups/safe-place miruvor-cluster")
	s.runbook("lost-cluster.md", "Create a new cluster and restore").finish()
	s.runbook("lost-cluster.md", "Return to service").finish()

	const app = 9
	s.addMachine(app)
	expectText(t, s.on(app, `cd /mnt/backups/app; echo '10.0.0.2 kv.example.com' >>/etc/hosts
		miructl --endpoints kv.example.com:7400 --tls-ca ca.pem --token-file token kv get cart`), "apple")
	s.on(app, ": </dev/tcp/10.0.0.2/2379")
	expectText(t, s.on(1, "miructl config get store.down-after; miructl config get reads.lease; miructl namespace ls"), "30m", "true", "etcd")
}

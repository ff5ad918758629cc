package chart

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	core "k8s.io/api/core/v1"
)

// In the pods, a shared directory stands in for the bucket.
const bucket, bucketDir = "s3://backups/prod", "/bucket"

func inBucketDir(args []string) []string {
	args[slices.Index(args, bucket)] = bucketDir
	return args
}

// startFollowers starts the pods of a deployment.
func (k *kubelet) startFollowers(name string) (pods []*pod) {
	spec := k.deployments[name].Spec
	for i := range *spec.Replicas {
		p, args := k.createPod(fmt.Sprint(name, "-", i), spec.Template.Spec)
		p.mount(k.volume("bucket"), bucketDir, "bind")
		p.start(inBucketDir(args))
		pods = append(pods, p)
	}
	return pods
}

// No pod is restarted here, so a follower that exits while its cluster starts fails the test.
func TestTheFollowersOutliveANodeAndAPromotion(t *testing.T) {
	isolatedAtOnce(t, func(h *host) {
		const few = "--set=raft.log=disk,pd.replicas=1,router.replicas=1,shards=1,dnsCacheSeconds=0"
		keyFile := filepath.Join(h.dir, "key")
		recipient, err := miructl("backup", "keygen", keyFile).Output()
		check(t, err)
		key, err := os.ReadFile(keyFile)
		check(t, err)
		start := func(k *kubelet, deployment string) []*pod {
			pods := k.startFollowers(deployment)
			h.until(deployment+" misses its cluster", func() error { return pods[0].logs("cannot reach the cluster") })
			k.startMissing()
			return pods
		}

		primary := &kubelet{h, render(t, small, few,
			fmt.Sprintf("--set=backup.every=500ms,backup.location=%s,backup.recipients={%s}", bucket, strings.TrimSpace(string(recipient)))), map[string]*pod{}}
		backups := start(primary, "miruvor-backup")
		h.until("the backup has a base", func() error { return backups[0].prints(" complete", "miructl", "backup", "ls", bucketDir) })

		second := &kubelet{h, render(t, small, few, "--namespace=second", "--set=standby.identitySecret=key,standby.location="+bucket), map[string]*pod{}}
		second.secrets["key"] = core.Secret{Data: map[string][]byte{"identity": key}}
		standby := start(second, "miruvor-standby")[0]

		// Either pod may be the spare, so the node of each stops in turn.
		for _, p := range backups {
			check(t, p.main.Process.Signal(syscall.SIGSTOP))
			check(t, p.prints("", "miructl", "kv", "put", p.name, "copied", "--timeout=1m"))
			h.until("the standby has a write without "+p.name, func() error { return standby.prints("copied", "miructl", "kv", "get", p.name) })
			check(t, p.main.Process.Signal(syscall.SIGCONT))
		}

		fromManual := func(pattern string) []string {
			return append(inBucketDir(strings.Fields(fromFile(t, manual, pattern))), "--timeout=1m")
		}
		check(t, backups[0].prints("has all writes", fromManual(`exec deploy/miruvor-backup -- (miructl cluster mode .*)`)...))
		check(t, standby.prints("promoted", fromManual(`exec deploy/miruvor-standby -- (miructl standby promote .*)`)...))
		for _, p := range append(second.startFollowers("miruvor-standby"), standby) {
			h.until("the standby's pod idles", func() error { return p.logs("idle until this process is stopped") })
			check(t, p.prints("", "miructl", "kv", "put", "promoted", "yes", "--timeout=1m"))
			p.stop(syscall.SIGTERM)
		}
	})
}

func TestTheFollowersAreApartAndLeaveADeadNodeSoon(t *testing.T) {
	t.Parallel()
	r := render(t, "--set=raft.log=disk,backup.location=s3://b/copy,standby.location=s3://b/prod,router.tolerations[0].operator=Exists")
	for name, deployment := range r.deployments {
		pod := deployment.Spec.Template
		got := pod.Spec.Tolerations
		if len(got) != 3 || got[0].Key != core.TaintNodeUnreachable || got[1].Key != core.TaintNodeNotReady || *got[0].TolerationSeconds > 10 {
			t.Fatalf("%s has the tolerations %v", name, got)
		}
		apart := pod.Spec.Affinity.PodAntiAffinity.PreferredDuringSchedulingIgnoredDuringExecution[0].PodAffinityTerm
		if apart.TopologyKey != core.LabelHostname || !selects(apart.LabelSelector.MatchLabels, pod.Labels) {
			t.Errorf("%s has the anti-affinity %v", name, apart)
		}
	}
}

// One server on loopback stands in for S3 and for every source of a role's credentials.
func TestAServiceAccountSignsTheRequestsUnlessThereAreKeys(t *testing.T) {
	t.Parallel()
	var signature atomic.Value
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.URL.Path == "/role" {
			fmt.Fprint(w, `{"AccessKeyId": "of-role", "SecretAccessKey": "s", "Token": "t", "Expiration": "2100-01-01T00:00:00Z"}`)
			return
		}
		signature.Store(req.Header.Get("Authorization"))
		w.WriteHeader(http.StatusForbidden)
	}))
	defer server.Close()
	mock := []string{
		"HOME=" + t.TempDir(), "AWS_REGION=test", "AWS_ENDPOINT_URL=" + server.URL,
		"AWS_CONTAINER_CREDENTIALS_FULL_URI=" + server.URL + "/role", "AWS_EC2_METADATA_SERVICE_ENDPOINT=" + server.URL, "MIRUVOR_PROFILE=",
	}
	r := render(t, "--set=raft.log=disk,backup.location=s3://b/copy,standby.location=s3://b/prod,backup.serviceAccountName=a,standby.serviceAccountName=b")
	for name, deployment := range r.deployments {
		env, _ := expand(deployment.Spec.Template.Spec.Containers[0], name, "node-0")
		for want, secret := range map[string][]string{"of-role": nil, "of-secret": {"AWS_ACCESS_KEY_ID=of-secret", "AWS_SECRET_ACCESS_KEY=s"}} {
			signature.Store("")
			cmd := miructl("backup", "ls", bucket)
			cmd.Env = slices.Concat(secret, env, mock)
			out, _ := cmd.CombinedOutput() // the server refuses it
			if got := signature.Load().(string); !strings.Contains(got, "Credential="+want) {
				t.Errorf("%s signs with %q, want the key %s:\n%s", name, got, want, out)
			}
		}
	}
}

func TestEachFollowerHasItsOwnServiceAccountAndCA(t *testing.T) {
	t.Parallel()
	for verb, other := range map[string]string{"backup": "standby", "standby": "backup"} {
		r := render(t, "--set=raft.log=disk,backup.location=s3://b/copy,standby.location=s3://b/prod",
			fmt.Sprintf("--set=%s.serviceAccountName=bucket,%[1]s.caSecret=private", verb))
		pod := r.deployments["miruvor-"+verb].Spec.Template.Spec
		c, secret := pod.Containers[0], volumeNamed(pod, "s3-ca").Secret
		mount := slices.IndexFunc(c.VolumeMounts, func(m core.VolumeMount) bool { return m.Name == "s3-ca" })
		if pod.ServiceAccountName != "bucket" || secret == nil || secret.SecretName != "private" || mount < 0 {
			t.Fatalf("the pod of %s is %v", verb, pod)
		}
		file := filepath.Join(c.VolumeMounts[mount].MountPath, secret.Items[0].Path)
		if !slices.Contains(c.Env, core.EnvVar{Name: "AWS_CA_BUNDLE", Value: file}) {
			t.Errorf("the variables of %s do not name %s: %v", verb, file, c.Env)
		}
		if account := r.deployments["miruvor-"+other].Spec.Template.Spec.ServiceAccountName; account != "" {
			t.Errorf("%s has the account %s of %s", other, account, verb)
		}
	}
}

func miructl(args ...string) *exec.Cmd {
	return exec.Command(filepath.Join(os.Getenv("MIRUVOR_BIN"), "miructl"), args...)
}

package chart

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	core "k8s.io/api/core/v1"
)

// The commands of both pods run against playgrounds on loopback, with a directory in place of the bucket.
func TestTheFollowersCopyAClusterToItsStandby(t *testing.T) {
	t.Parallel()
	const bucket = "s3://b/prod"
	primary, standby := startPlayground(t), startPlayground(t)
	location, identity := t.TempDir(), filepath.Join(standby.dir, "identity", "identity")
	check(t, os.Mkdir(filepath.Dir(identity), 0o700))
	recipient := strings.TrimSpace(standby.await("age1", "backup", "keygen", identity))
	r := render(t, "--set=raft.log=disk,backup.every=500ms,standby.identitySecret=key",
		fmt.Sprintf("--set=backup.location=%s,standby.location=%[1]s,backup.recipients={%s}", bucket, recipient))

	primary.startFollower(r.deployments["miruvor-backup"].Spec.Template.Spec, bucket, location)
	primary.await("complete", "backup", "ls", location)
	standby.await("", "kv", "del-range", "--all", "--yes") // the playground's samples
	standby.startFollower(r.deployments["miruvor-standby"].Spec.Template.Spec, bucket, location)
	standby.await("with its state of", "cluster", "mode")
	primary.await("", "kv", "put", "later", "copied")
	standby.await("copied", "kv", "get", "later")
}

func TestEachFollowerHasItsOwnServiceAccountAndCA(t *testing.T) {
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

// playground is a cluster with users. Its directory stands for /etc/miruvor.
type playground struct {
	*host
	profile string
}

func startPlayground(t *testing.T) playground {
	p := playground{host: &host{t: t, dir: t.TempDir()}}
	p.profile = filepath.Join(p.dir, "config", "profile.yaml")
	password, readyFile := filepath.Join(p.dir, "password"), filepath.Join(p.dir, "ready")
	check(t, os.WriteFile(password, []byte("a password for the test"), 0o600))
	p.start(nil, "playground", "--ephemeral", "--stores=1", "--shards=1", "--raft-log=disk", "--admin-password-file="+password, "--ready-file="+readyFile)
	var ready struct{ PD []struct{ Addr string } }
	p.until("the playground is ready", func() error {
		text, _ := os.ReadFile(readyFile) // missing at first
		return json.Unmarshal(text, &ready)
	})
	check(t, os.Mkdir(filepath.Dir(p.profile), 0o700))
	check(t, os.WriteFile(p.profile, fmt.Appendf(nil, "endpoints: [%s]\npassword_file: %s\n", ready.PD[0].Addr, password), 0o600))
	return p
}

// startFollower runs the command of a pod. It has only the pod's environment, and temporary files only on its volume.
func (p playground) startFollower(pod core.PodSpec, bucket, location string) {
	c, tmp := pod.Containers[0], os.DevNull
	if slices.ContainsFunc(c.VolumeMounts, func(m core.VolumeMount) bool { return m.MountPath == "/tmp" }) {
		tmp = p.t.TempDir()
	}
	env, args := expand(c, c.Name, "node-0")
	here := strings.NewReplacer("/etc/miruvor", p.dir, bucket, location)
	for _, words := range [][]string{env, args} {
		for i := range words {
			words[i] = here.Replace(words[i])
		}
	}
	p.start(append(env, "TMPDIR="+tmp), args[1:]...)
}

// start runs miructl until the end of the test.
func (p playground) start(env []string, args ...string) {
	cmd := miructl(env, args...)
	cmd.Stdout, cmd.Stderr = p.t.Output(), p.t.Output()
	check(p.t, cmd.Start())
	p.t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		_ = cmd.Wait()
	})
}

// await repeats a command until it succeeds and prints a text, and returns its output.
func (p playground) await(text string, args ...string) string {
	p.t.Helper()
	var out []byte
	p.until(fmt.Sprint("miructl ", args, " prints ", text), func() (err error) {
		var errOut strings.Builder
		cmd := miructl([]string{"MIRUVOR_PROFILE=" + p.profile}, args...)
		cmd.Stderr = &errOut
		if out, err = cmd.Output(); err != nil || !strings.Contains(string(out), text) {
			return fmt.Errorf("%s%s%v", out, &errOut, cmd.ProcessState)
		}
		return nil
	})
	return string(out)
}

// miructl inherits the environment if env is nil.
func miructl(env []string, args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(os.Getenv("MIRUVOR_BIN"), "miructl"), args...)
	cmd.Env = env
	return cmd
}

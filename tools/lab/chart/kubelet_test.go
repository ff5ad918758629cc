package chart

import (
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	batch "k8s.io/api/batch/v1"
	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

var setNames = []string{"miruvor-pd", "miruvor-store", "miruvor-router"}

// kubelet runs the pods of a release by their rendered specification.
type kubelet struct {
	*host
	release
	pods map[string]*pod
}

type pod struct {
	*container
	spec    core.Container
	started time.Time
}

// startMissing creates the pods that do not exist, and waits until all are ready.
func (k *kubelet) startMissing() {
	for name, set := range k.sets {
		for i := range int(*set.Spec.Replicas) {
			if k.pods[fmt.Sprint(name, "-", i)] == nil {
				k.startPod(name, i)
			}
		}
	}
	for _, p := range k.pods {
		k.until(p.name+" is ready", func() error { return p.probe(p.spec.ReadinessProbe) })
	}
}

func (k *kubelet) startPod(setName string, ordinal int) *pod {
	set, name := k.sets[setName].Spec, fmt.Sprint(setName, "-", ordinal)
	if s := k.services[set.ServiceName].Spec; s.ClusterIP != core.ClusterIPNone || !s.PublishNotReadyAddresses || !selects(s.Selector, set.Template.Labels) {
		k.t.Fatalf("%s has no DNS name before it is ready", name)
	}
	p := &pod{k.create(name + "." + set.ServiceName + "." + k.sets[setName].Namespace + ".svc.cluster.local"), set.Template.Spec.Containers[0], time.Now()}
	for _, m := range p.spec.VolumeMounts {
		if claims := set.VolumeClaimTemplates; len(claims) > 0 && claims[0].Name == m.Name {
			p.mount(k.claim(name), m.MountPath, "bind")
			continue
		}
		k.project(p, m.MountPath, volumeNamed(set.Template.Spec, m.Name))
	}
	// cluster check tells nodes apart by their kernels.
	p.write("/boot_id", fmt.Appendf(nil, "00000000-0000-4000-8000-%012d\n", ordinal), 0o644)
	k.sh(`mount --bind "$1/boot_id" "$1/proc/sys/kernel/random/boot_id"`, p.root)
	env, args := expand(p.spec, name, fmt.Sprint("node-", ordinal))
	p.env = env
	p.start(args)
	k.pods[name] = p
	return p
}

// claim returns the directory of a pod's data volume.
func (k *kubelet) claim(pod string) string {
	return k.volume(pod + "." + k.services["miruvor"].Namespace)
}

// expand returns a container's environment and command, with each $(VARIABLE) replaced.
func expand(c core.Container, podName, nodeName string) (env, args []string) {
	fields := map[string]string{"metadata.name": podName, "spec.nodeName": nodeName}
	var known []string
	for _, e := range c.Env {
		value := strings.NewReplacer(known...).Replace(e.Value)
		if e.ValueFrom != nil {
			value = fields[e.ValueFrom.FieldRef.FieldPath]
		}
		known = append(known, "$("+e.Name+")", value)
		env = append(env, e.Name+"="+value)
	}
	known = append(known, "$$", "$")
	for _, arg := range c.Command {
		args = append(args, strings.NewReplacer(known...).Replace(arg))
	}
	return env, args
}

// runJob runs a job among the objects of the running release, and returns its output.
func (k *kubelet) runJob(job batch.Job) (string, error) {
	p, args := k.createPod(job.Name, job.Spec.Template.Spec)
	out, err := p.command(args...).CombinedOutput()
	return string(out), err
}

// createPod returns a pod without a volume claim, and the command that starts it.
func (k *kubelet) createPod(name string, spec core.PodSpec) (p *pod, args []string) {
	p = &pod{k.create(name), spec.Containers[0], time.Now()}
	for _, m := range p.spec.VolumeMounts {
		k.project(p, m.MountPath, volumeNamed(spec, m.Name))
	}
	p.env, args = expand(p.spec, name, "node-0")
	return p, args
}

func volumeNamed(spec core.PodSpec, name string) core.Volume {
	return spec.Volumes[slices.IndexFunc(spec.Volumes, func(v core.Volume) bool { return v.Name == name })]
}

// project fills a volume that ends with its pod.
func (k *kubelet) project(p *pod, dir string, v core.Volume) {
	switch {
	case v.EmptyDir != nil && v.EmptyDir.SizeLimit == nil:
		p.mount("tmpfs", dir, "rw")
	case v.EmptyDir != nil:
		p.mount("tmpfs", dir, fmt.Sprint("size=", v.EmptyDir.SizeLimit.Value()))
	case v.ConfigMap != nil:
		for file, text := range k.configs[v.ConfigMap.Name].Data {
			p.write(dir+"/"+file, []byte(text), 0o644)
		}
	default:
		for file, data := range k.secrets[v.Secret.SecretName].Data {
			p.write(dir+"/"+file, data, os.FileMode(*v.Secret.DefaultMode)|0o440) // fsGroup adds these bits
		}
	}
}

func (k *kubelet) deletePod(name string) {
	if p := k.pods[name]; p.spec.Lifecycle != nil {
		check(k.t, p.prints("", p.spec.Lifecycle.PreStop.Exec.Command...))
	}
	k.signalPod(name, syscall.SIGTERM)
}

func (k *kubelet) signalPod(name string, signal syscall.Signal) {
	k.pods[name].stop(signal)
	delete(k.pods, name)
}

// endpoint is where the clients' service sends HTTP requests for a router.
func (k *kubelet) endpoint(router string) string {
	service := k.services["miruvor"].Spec
	if !selects(service.Selector, k.sets["miruvor-router"].Spec.Template.Labels) {
		k.t.Fatal("the service selects no router")
	}
	i := slices.IndexFunc(service.Ports, func(p core.ServicePort) bool { return p.Port == 7402 })
	return k.pods[router].address(service.Ports[i].TargetPort)
}

func (p *pod) address(port intstr.IntOrString) string {
	i := slices.IndexFunc(p.spec.Ports, func(c core.ContainerPort) bool { return c.Name == port.StrVal })
	return fmt.Sprint(p.ip, ":", p.spec.Ports[i].ContainerPort)
}

func (p *pod) probe(probe *core.Probe) error {
	if delay := time.Duration(probe.InitialDelaySeconds) * time.Second; time.Since(p.started) < delay {
		return fmt.Errorf("the probe starts after %v", delay)
	}
	_, err := client{}.do(http.MethodGet, "http://"+p.address(probe.HTTPGet.Port)+probe.HTTPGet.Path, "")
	return err
}

package checklist_test

import (
	"errors"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// withEtcd lets all routers serve the etcd k8s before it makes the change.
func withEtcd(change func(*scene)) func(*scene) {
	return func(s *scene) {
		s.Namespaces = []*pdpb.NamespaceStatus{{Namespace: &pdpb.Namespace{Name: "k8s", Etcd: true}}}
		s.EtcdPorts = map[string]error{}
		for _, r := range s.Status.Routers {
			r.EtcdAddr = r.GrpcAddr + ":2379"
			s.EtcdPorts[r.EtcdAddr] = nil
		}
		s.defaultEtcd("k8s")
		change(s)
	}
}

func (s *scene) defaultEtcd(name string) {
	for _, r := range s.Status.Routers {
		r.EtcdNamespace = name
	}
}

func (s *scene) closeEtcdPorts(n int) {
	for _, r := range s.Status.Routers[:n] {
		r.EtcdAddr, r.EtcdNamespace = "", ""
	}
}

var etcdCases = []testCase{
	{"etcd", "passed", "not used", func(s *scene) { s.silence("router at m2") }},
	{"etcd", "passed", "3 routers serve 1 etcd", withEtcd(func(*scene) {})},
	{"etcd", "passed", "not tested from here: m2:2379", withEtcd(func(s *scene) { delete(s.EtcdPorts, "m2:2379") })},
	{"etcd", "failed", "not at m2:2379, which it lists for etcd's clients: refused", withEtcd(func(s *scene) { s.EtcdPorts["m2:2379"] = errors.New("refused") })},
	{"etcd", "unknown pending", "1 router", withEtcd(func(s *scene) { s.silence("router at m2") })},

	{"etcd", "failed", "m2:2379 serves etcd's API without TLS", withEtcd(func(s *scene) { s.report("router at m2").CertificateExpiresMs = 0 })},
	{"etcd", "failed", "auth enable", withEtcd(func(s *scene) { s.Status.Authentication = pdpb.Authentication_AUTHENTICATION_OFF })},
	{"etcd", "failed", "--anonymous=false", withEtcd(func(s *scene) { s.Status.Authentication = pdpb.Authentication_AUTHENTICATION_OPTIONAL })},

	{"etcd", "failed", "create k8z --etcd", withEtcd(func(s *scene) { s.defaultEtcd("k8z") })},
	{"etcd", "failed", "k8s does not exist", withEtcd(func(s *scene) { s.Namespaces[0].Namespace.Removing = true })},
	{"etcd", "failed", "k8s is no etcd", withEtcd(func(s *scene) { s.Namespaces[0].Namespace.Etcd = false })},
	{"etcd", "passed", "1 etcd", withEtcd(func(s *scene) { s.defaultEtcd("etcd") })},
	{"etcd", "failed", "create etcd --etcd", withEtcd(func(s *scene) {
		s.defaultEtcd("etcd")
		s.Namespaces = nil
	})},

	{"etcd", "failed", "no router serves namespace k8s", withEtcd(func(s *scene) { s.closeEtcdPorts(3) })},
	{"etcd", "failed", "only the router at m3", withEtcd(func(s *scene) { s.closeEtcdPorts(2) })},
	{"etcd", "failed", "only the router at m1 serves namespace etcd", withEtcd(func(s *scene) { s.Status.Routers[0].EtcdNamespace = "etcd" })},
	{"etcd", "failed", "one machine", withEtcd(func(s *scene) {
		s.closeEtcdPorts(1)
		s.move("router at m2", "m3")
	})},
	{"etcd", "failed", "the router of m1 does not serve the plan's etcd k8s", withEtcd(func(s *scene) {
		s.plan().Plan.Etcd = "k8s"
		s.Status.Routers[0].GrpcAddr = "m1:7400"
		s.closeEtcdPorts(1)
	})},
}

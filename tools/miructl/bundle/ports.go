package bundle

// Port is a port on which the routers of a plan serve clients.
type Port struct {
	// Flag is the router's flag for the port, and so its key in miruvor.yaml.
	Flag, Number, Protocol string
}

// ClientPorts lists the ports of the plan's routers. The first is that of gRPC.
func (p *Plan) ClientPorts() []Port {
	ports := []Port{{"addr", "7400", "gRPC"}, {"redis-addr", "7401", "Redis"}, {"http-addr", "7402", "HTTP"}, {"sentinel-addr", "7404", "Sentinel"}}
	if p.MasterPort {
		ports = append(ports, Port{"sentinel-master-addr", "7406", "Sentinel's master"})
	}
	if p.Etcd != "" {
		ports = append(ports, Port{etcdAddrKey, etcdPort, "etcd"})
	}
	return ports
}

package address

import (
	"slices"
	"strings"
	"testing"
)

func TestEachFormAcceptsOnlyUsableAddresses(t *testing.T) {
	forms := map[string]Form{"listen": Listen, "dial": Dial, "grpc": GRPC, "router": Router, "etcd": Etcd, "members": Members}
	for accepting, addrs := range map[string][]string{
		"listen dial grpc router etcd": {"a:1", ":7510", "pd_1.example.:65535", "[::1]:1", "[fe80::1%eth0]:1", "a:https", "1.2.3.400.example:1", "http:80"},
		"listen":                       {"a:0", "a:"},
		"grpc etcd":                    {"unix:///run/a", "unix:a.sock"},
		"router":                       {"a", "10.0.0.1", "::1", "[::1]"},
		"etcd":                         {"http://a:1", "https://a:1/", "unixs://a"},
		"members":                      {"p=a:1", "p=http://a:1, q=b:2"},
		"": {
			"a:1;b:1", "a:1 b:1", "a:65536", "a:-1", "a:1/", "a:75l0", "http://a",
			"grpc://a:1", "10.0.0.256:1", "$HOST:1", "a..b:1", "p=a", "p=a:1;q=b:1",
		},
	} {
		for _, addr := range addrs {
			for name, form := range forms {
				if err := form(addr); (err == nil) != strings.Contains(accepting, name) {
					t.Errorf("%s %q: %v", name, addr, err)
				}
			}
		}
	}
}

func TestAListNeedsOneUsableEntry(t *testing.T) {
	warnings := 0
	warn := func(error) { warnings++ }
	got, err := Usable(Dial, "--pd", []string{"a:1", " b:2", "", "c"}, warn)
	if err != nil || warnings != 1 || !slices.Equal(got, []string{"a:1", "b:2"}) {
		t.Errorf("got %q, %v and %d warnings", got, err, warnings)
	}
	for _, list := range [][]string{{"c"}, {"", ""}} {
		if _, err := Usable(Dial, "--pd", list, warn); err == nil || !strings.HasPrefix(err.Error(), "--pd ") {
			t.Errorf("%q: %v", list, err)
		}
	}
}

func TestAddressesCollideOnOnePortOfOneHost(t *testing.T) {
	for pair, want := range map[[2]string]bool{
		{"a:1", "a:1"}: true, {":1", "a:1"}: true, {"a:1", "0.0.0.0:1"}: true,
		{"a:1", "b:1"}: false, {"a:1", "a:2"}: false, {"a:0", "a:0"}: false,
	} {
		if Collide(pair[0], pair[1]) != want {
			t.Errorf("%v: want %v", pair, want)
		}
	}
}

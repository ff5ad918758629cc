package chart

import (
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"

	"sigs.k8s.io/yaml"
)

type composeService struct {
	Command     any // a line or a list
	Environment map[string]string
	Volumes     []string
	Healthcheck struct{ Test []string }
}

func TestComposeClusterIsProtectedAndSurvivesDownAndUp(t *testing.T) {
	isolated(t, func(h *host) {
		running := composeUp(h)
		secret := func(name string) []byte {
			data, err := running["router"].command("cat", "/etc/miruvor/"+name).Output()
			check(t, err)
			return data
		}
		app := newClient("localhost", secret("ca.pem"), secret("admin-password"))
		check(t, running["router"].prints("600\n600\n", "stat", "-c%a", "/etc/miruvor/admin-password", "/etc/miruvor/node.key"))
		check(t, running["router"].prints("", "miructl", "kv", "put", "greeting", "greeting", "--timeout=1m"))
		app.expectPasswordRequired(t, running["router"].ip+":7402")

		outside := h.create("outside")
		outside.write("/etc/hosts", []byte(running["router"].ip+" localhost\n"), 0o644) // a published port, and no other name
		outside.write("/ca.pem", secret("ca.pem"), 0o640)
		outside.write("/password", secret("admin-password"), 0o640)
		outside.mount(h.volume("backups"), "/backups", "bind")
		miructl := []string{"miructl", "--tls-ca=/ca.pem", "--password-file=/password", "--timeout=1m"}
		check(t, outside.prints("1 key", append(miructl, "backup", "create", "/backups/first", "--users")...))
		h.until("the new cluster has settled", func() error { return outside.prints("healthy", append(miructl, "cluster", "health")...) })

		// The router cannot announce its stop, and its next container has another host name.
		for _, name := range []string{"pd", "store-1", "store-2", "store-3"} {
			running[name].stop(syscall.SIGTERM)
		}
		running["router"].stop(syscall.SIGKILL)
		running = composeUp(h)
		app.expectKey(t, running["router"].ip+":7402", "greeting")
		h.until("a change of users waits for no former router", func() error {
			return running["router"].prints("", "sh", "-ec", `out=$(miructl quota set admin --keys 1000 2>&1); case $out in *warning*) echo "$out"; exit 1; esac`)
		})

		running["store-1"].stop(syscall.SIGKILL)
		check(t, running["router"].prints("", composeFile(t)["router"].Healthcheck.Test[1:]...))
	})
}

func TestTheComposeCheckFailsForARouterWithoutRoutes(t *testing.T) {
	isolated(t, func(h *host) {
		services := composeFile(t)
		check(t, services["setup"].start(h, "setup").main.Wait())
		router := services["router"].start(h, "router")
		h.until("the router listens", func() error {
			_, err := client{}.do(http.MethodGet, "http://"+router.ip+":7403/healthz", "")
			return err
		})
		if router.prints("", services["router"].Healthcheck.Test[1:]...) == nil {
			t.Error("the check passes")
		}
	})
}

func composeFile(t *testing.T) map[string]composeService {
	text, err := os.ReadFile("../../../deploy/compose/compose.yaml")
	check(t, err)
	var file struct{ Services map[string]composeService }
	check(t, yaml.Unmarshal(text, &file))
	return file.Services
}

func composeUp(h *host) map[string]*container {
	services := composeFile(h.t)
	check(h.t, services["setup"].start(h, "setup").main.Wait())
	delete(services, "setup")
	running := map[string]*container{}
	for name, service := range services {
		running[name] = service.start(h, name)
	}
	running["router"].awaitHealth()
	check(h.t, running["router"].prints("", services["router"].Healthcheck.Test[1:]...))
	return running
}

func (s composeService) start(h *host, name string) *container {
	c := h.create(name)
	c.hostname = c.ip // Docker gives each container a new one
	for key, value := range s.Environment {
		c.env = append(c.env, key+"="+value)
	}
	for _, volume := range s.Volumes {
		parts := strings.Split(volume+":rw", ":")
		if !strings.HasPrefix(volume, "/") {
			parts[0] = h.volume(parts[0])
		}
		c.mount(parts[0], parts[1], "bind,"+parts[2])
	}
	line, _ := s.Command.(string)
	list, _ := s.Command.([]any)
	args := strings.Fields(line)
	for _, arg := range list {
		args = append(args, arg.(string))
	}
	c.start(args)
	return c
}

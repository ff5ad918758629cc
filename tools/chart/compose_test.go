package chart

import (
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

		for _, c := range running {
			c.stop(syscall.SIGTERM)
		}
		app.expectKey(t, composeUp(h)["router"].ip+":7402", "greeting")
	})
}

func composeUp(h *host) map[string]*container {
	text, err := os.ReadFile("../../deploy/compose/compose.yaml")
	check(h.t, err)
	var file struct{ Services map[string]composeService }
	check(h.t, yaml.Unmarshal(text, &file))
	check(h.t, file.Services["setup"].start(h, "setup").main.Wait())
	delete(file.Services, "setup")
	running := map[string]*container{}
	for name, service := range file.Services {
		running[name] = service.start(h, name)
	}
	running["router"].awaitHealth()
	check(h.t, running["router"].prints("", file.Services["router"].Healthcheck.Test[1:]...))
	return running
}

func (s composeService) start(h *host, name string) *container {
	c := h.create(name)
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

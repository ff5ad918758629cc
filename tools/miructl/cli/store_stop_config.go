package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/internal/text/input"
)

const (
	// These are copies of miruvor-kvnode's default addresses. They cannot be read from the output of `miruvor-kvnode
	// --print-config`, which shows defaults only as YAML comments.
	defaultStoreAddr  = "127.0.0.1:7610"
	defaultDriverAddr = "127.0.0.1:7510"

	printConfigTimeout = 20 * time.Second
)

// storeConfig holds a store's own address, the addresses of its placement drivers, and its TLS files. miructl needs
// them to call the drivers on the store's behalf.
type storeConfig struct {
	addr    string
	drivers []string
	tls     tlsconfig.Files
}

// readStoreConfig gets the store's configuration by running `miruvor-kvnode --print-config`. Only that binary knows
// how its flags, environment variables and config file combine. The binary must be in the same directory as miructl.
func readStoreConfig(ctx context.Context, flags []string) (storeConfig, error) {
	self, err := os.Executable()
	if err != nil {
		return storeConfig{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, printConfigTimeout)
	defer cancel()
	// Read the output of miruvor-kvnode through a pipe. A temporary file would fail if the disk is full.
	reader, writer, err := os.Pipe()
	if err != nil {
		return storeConfig{}, err
	}
	defer reader.Close()
	var log strings.Builder
	kvnode := exec.CommandContext(ctx, filepath.Join(filepath.Dir(self), "miruvor-kvnode"), append([]string{"--print-config"}, flags...)...)
	kvnode.Stdout, kvnode.Stderr = writer, &log
	err = kvnode.Start()
	_ = writer.Close() // the child process has its own descriptor for this end of the pipe
	if err != nil {
		return storeConfig{}, err
	}
	sections, err := input.YAML(fmt.Sprint("/dev/fd/", reader.Fd()))
	if failure := kvnode.Wait(); failure != nil {
		return storeConfig{}, fmt.Errorf("%w: %s", failure, strings.TrimSpace(log.String()))
	}
	if err != nil {
		return storeConfig{}, err
	}
	return parseStoreConfig(sections)
}

func parseStoreConfig(sections []input.Entry) (storeConfig, error) {
	// Find the store's section by name. The output also has a router's section if the store's process runs a router.
	at := slices.IndexFunc(sections, func(s input.Entry) bool { return s.Key == "kvnode" })
	if at < 0 {
		return storeConfig{}, errors.New("miruvor-kvnode --print-config did not print the section kvnode")
	}
	entries, err := sections[at].Entries("the section")
	if err != nil {
		return storeConfig{}, err
	}
	c := storeConfig{drivers: []string{defaultDriverAddr}}
	var listens, advertises string
	texts := map[string]*string{"addr": &listens, "advertise-addr": &advertises, "tls-ca": &c.tls.CA, "tls-cert": &c.tls.Cert, "tls-key": &c.tls.Key}
	for _, entry := range entries {
		switch text := texts[entry.Key]; {
		case entry.Key == "pd":
			c.drivers, err = endpointsOf(entry)
		case text != nil && !entry.Empty():
			*text, err = entry.Text()
		}
		if err != nil {
			return storeConfig{}, err
		}
	}
	c.addr, err = registeredAddr(cmp.Or(listens, defaultStoreAddr), advertises)
	return c, err
}

// registeredAddr returns the address under which the placement drivers know a store. Without --advertise-addr, a
// store registers the address of its listening socket, which has an IP address in place of a host name.
func registeredAddr(listens, advertises string) (string, error) {
	if advertises != "" {
		return advertises, nil
	}
	socket, err := net.ResolveTCPAddr("tcp", listens)
	if err != nil {
		return "", err
	}
	return socket.String(), nil
}

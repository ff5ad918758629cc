package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/spf13/pflag"

	"github.com/miruvor/miruvor/kvnode"
	"github.com/miruvor/miruvor/kvnode/rocks"
	"github.com/miruvor/miruvor/shard/keys"
)

// readStoppedVerb makes this program read a stopped store for `miructl kept`, which links no RocksDB. It is no
// interface for users: both programs come from one release.
const readStoppedVerb = "read-stopped"

// exitInUse is the exit code of readStopped if the store runs.
const exitInUse = 3

// readStopped writes a stopped store's data to the standard output, and returns the exit code.
func readStopped(args []string) int {
	signal.Ignore(syscall.SIGPIPE) // If miructl dies, the next write fails, and the shadow is still deleted.
	err := writeStopped(args, os.Stdout)
	switch {
	case err == nil:
		return 0
	case errors.Is(err, rocks.ErrLocked):
		fmt.Fprintln(os.Stderr, err)
		return exitInUse
	case errors.Is(err, fs.ErrPermission):
		err = fmt.Errorf("%w; run the command as root, or as the store's user", err)
	case errors.Is(err, rocks.ErrDiskFull), errors.Is(err, syscall.ENOSPC):
		err = fmt.Errorf("%w; set TMPDIR to a directory with room for twice the files db/*.log", err)
	}
	fmt.Fprintln(os.Stderr, err)
	return 1
}

func writeStopped(args []string, out io.Writer) error {
	var s kvnode.StoppedStore
	flags := pflag.NewFlagSet(readStoppedVerb, pflag.ContinueOnError)
	flags.StringVar(&s.DataDir, "data-dir", "", "")
	flags.StringVar(&s.RaftLogDir, "raft-log-dir", "", "")
	flags.BoolVar(&s.OnlyList, "list", false, "")
	if err := flags.Parse(args); err != nil {
		return err
	}
	s.Copies = flags.Args()

	c := forOneScan(rocks.Config{Dir: filepath.Join(s.DataDir, "db"), MaxFamilies: 4096})
	c.DataLower, c.DataUpper = keys.DataBounds(nil, nil)
	if _, err := os.Stat(c.Dir); errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s is not a store's data directory, because it has no db/: give the store's --data-dir, such as /var/lib/miruvor/kvnode", s.DataDir)
	}
	shadow, err := rocks.OpenShadow(c)
	if err != nil {
		return err
	}
	s.Engine, s.Regressed = shadow, shadow.Regressed()
	return errors.Join(s.Export(out), shadow.Close())
}

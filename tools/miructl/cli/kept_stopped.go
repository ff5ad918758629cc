package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/backup/job"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

const (
	// readerInUse is the exit code with which `miruvor-kvnode read-stopped` refuses a running store.
	readerInUse = 3
	// maxReaderMessageBytes bounds one message of that program. A page has 1 MiB and one more value.
	maxReaderMessageBytes = 1 << 30
)

// stoppedStore reads the directory of a stopped store on this machine. miructl links no RocksDB, so it runs the
// miruvor-kvnode that is installed beside it.
type stoppedStore struct {
	cmd                 *cobra.Command
	dataDir, raftLogDir string
}

func addStoppedStoreFlags(cmd *cobra.Command) *stoppedStore {
	s := &stoppedStore{cmd: cmd}
	cmd.Flags().StringVar(&s.dataDir, "data-dir", "", "read the stopped store that has this data `directory`, instead of asking the cluster")
	cmd.Flags().StringVar(&s.raftLogDir, "raft-log-dir", "", "that store's --raft-log-dir, if it ran with such a `directory`")
	return s
}

func (s *stoppedStore) given() bool {
	return s.cmd.Flags().Changed("data-dir") || s.cmd.Flags().Changed("raft-log-dir")
}

func (s *stoppedStore) list(e *env) error {
	return s.read([]string{"--list"}, func(store *pdpb.StoppedStore, _ job.KeptPages) error {
		for _, lack := range store.Lacks {
			warnf(s.cmd, "%s", lack)
		}
		view := keptView{Copies: []keptCopyView{}, Unreported: []uint64{}}
		for _, c := range store.Copies {
			view.Copies = append(view.Copies, newKeptCopyView(store.Store, c))
		}
		if len(view.Copies) == 0 {
			return e.show(s.cmd, view, func(out io.Writer) { fmt.Fprintf(out, "%s holds no replica and no kept copy\n", s.dataDir) })
		}
		return e.show(s.cmd, view, view.show)
	})
}

// read starts the reader with further arguments, and passes its output to "use".
func (s *stoppedStore) read(args []string, use func(*pdpb.StoppedStore, job.KeptPages) error) error {
	if s.dataDir == "" {
		return exit.Misuse(errors.New("give --data-dir the directory of a stopped store, such as /var/lib/miruvor/kvnode"))
	}
	// The reader's temporary files go into a directory of this process, because a killed reader cannot delete them.
	scratch, err := os.MkdirTemp("", "miructl-kept-")
	if err != nil {
		return fmt.Errorf("%w; set TMPDIR to another directory", err)
	}
	defer os.RemoveAll(scratch)
	r, err := startStoreReader(s.cmd.Context(), scratch, append([]string{"--data-dir=" + s.dataDir, "--raft-log-dir=" + s.raftLogDir}, args...))
	if err != nil {
		return err
	}
	defer r.stop()
	store := &pdpb.StoppedStore{}
	if err := r.next(store); err != nil {
		return err
	}
	return use(store, r.pages)
}

// storeReader is a running `miruvor-kvnode read-stopped`.
type storeReader struct {
	ctx     context.Context
	out     *bufio.Reader
	stderr  strings.Builder
	process *os.Process
	// wait may be called repeatedly.
	wait func() error
}

func startStoreReader(ctx context.Context, scratch string, args []string) (*storeReader, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	kvnode := exec.CommandContext(ctx, filepath.Join(filepath.Dir(self), "miruvor-kvnode"), append([]string{"read-stopped"}, args...)...)
	out, err := kvnode.StdoutPipe()
	if err != nil {
		return nil, err
	}
	r := &storeReader{ctx: ctx, out: bufio.NewReader(out), wait: sync.OnceValue(kvnode.Wait)}
	kvnode.Env, kvnode.Stderr = append(os.Environ(), "TMPDIR="+scratch), &r.stderr
	if err := kvnode.Start(); err != nil {
		return nil, fmt.Errorf("%w; --data-dir needs the miruvor-kvnode of this release in the directory of miructl", err)
	}
	r.process = kvnode.Process
	return r, nil
}

// stop ignores errors, because the process has either written all that was needed, or its failure has been reported.
func (r *storeReader) stop() {
	_ = r.process.Kill()
	_ = r.wait()
}

// pages ends without an error only after the page that says that it is the last.
func (r *storeReader) pages(yield func(*pdpb.ReadKeptCopyResponse, error) bool) {
	for {
		page := &pdpb.ReadKeptCopyResponse{}
		err := r.next(page)
		if !yield(page, err) || err != nil || page.Next == nil {
			return
		}
	}
}

func (r *storeReader) next(m proto.Message) error {
	err := protodelim.UnmarshalOptions{MaxSize: maxReaderMessageBytes}.UnmarshalFrom(r.out, m)
	if !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return err
	}
	ended, _ := errors.AsType[*exec.ExitError](r.wait())
	said := strings.TrimSpace(r.stderr.String())
	switch {
	case r.ctx.Err() != nil:
		return r.ctx.Err()
	case ended != nil && ended.ExitCode() == readerInUse:
		return exit.Refusal(fmt.Errorf("the store is running (%s): stop its service, as with systemctl disable --now miruvor-kvnode. "+
			"For the kept copies of a store that serves, leave out --data-dir", said))
	case said == "":
		return errors.Join(errors.New("miruvor-kvnode has ended early"), r.wait())
	}
	return fmt.Errorf("cannot read the stopped store: %s", said)
}

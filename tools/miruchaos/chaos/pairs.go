package chaos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/internal/pairs"
	"github.com/miruvor/miruvor/tools/internal/proc"
)

// PairsConfig says which pairs of faults RunPairs injects.
type PairsConfig struct {
	pairs.Campaign
	BinDir string
	LogDir string // gets the logs of the cases that fail
}

// RunPairs tests faults two at a time. Package pairs defines the combinations, and each one runs on a new cluster of
// real processes.
func RunPairs(ctx context.Context, c PairsConfig) error {
	err := c.Run(ctx, func(next pairs.Case) (pairs.Outcome, error) { return runPair(ctx, c, next) })
	if errors.As(err, new(pairs.Violation)) {
		return Found{fmt.Sprintf("%v; their logs are in %s", err, c.LogDir)}
	}
	return err
}

func runPair(ctx context.Context, config PairsConfig, c pairs.Case) (pairs.Outcome, error) {
	dir, err := os.MkdirTemp("", "miruchaos-")
	if err != nil {
		return pairs.Outcome{}, err
	}
	defer os.RemoveAll(dir)
	site := &pairSite{planner: launch.Planner{BinDir: config.BinDir}, logDir: filepath.Join(dir, "logs"), stepsClocks: c.StepsClocks()}
	if err := os.Mkdir(site.logDir, 0o700); err != nil {
		return pairs.Outcome{}, err
	}
	log, err := os.Create(filepath.Join(site.logDir, "trial.log"))
	if err != nil {
		return pairs.Outcome{}, err
	}
	defer log.Close()
	outcome, err := c.Run(ctx, site, dir, log)
	for _, m := range site.machines {
		err = errors.Join(err, m.powerOff())
	}
	if err != nil && ctx.Err() == nil {
		saved := filepath.Join(config.LogDir, c.String())
		err = errors.Join(err, os.RemoveAll(saved), os.CopyFS(saved, os.DirFS(site.logDir)))
	}
	return outcome, err
}

// pairSite implements pairs.Site.
type pairSite struct {
	planner     launch.Planner
	logDir      string
	stepsClocks bool
	machines    []*pairMachine
}

// slowSnapshots is the value of --snapshot-bytes-per-second with which this test slows down snapshots. A store
// accepts no lower value.
const slowSnapshots = 1 << 20

func (s *pairSite) BallastBytes() int { return 4 * slowSnapshots }

func (s *pairSite) Dial() dial.Func { return nil }

func (s *pairSite) NewDrivers(dirs []string) (drivers []pairs.Machine, _ error) {
	for _, d := range s.planner.Drivers(launch.Daemon{InitialStores: pairs.Stores, Shards: pairs.Shards}, dirs...) {
		drivers = append(drivers, s.newMachine(d.DataDir, d))
	}
	return drivers, s.planner.Err
}

func (s *pairSite) NewRouter(dir string, driverAddrs []string) (pairs.Machine, error) {
	router := launch.Daemon{RedisAddr: "off", HTTPAddr: "off", EtcdAddr: s.planner.NewAddr(), PD: strings.Join(driverAddrs, ",")}
	m := s.newMachine(dir, s.planner.Router(router))
	return m, s.planner.Err
}

func (s *pairSite) NewStore(dir string, driverAddrs []string) (pairs.Machine, error) {
	m := s.newMachine(dir, s.planner.Store(launch.Daemon{DataDir: dir, RaftLogDir: dir + "-memory", PD: strings.Join(driverAddrs, ",")}))
	m.flags("--memory=1GiB", fmt.Sprint("--log-retain-bytes=", 8<<20), fmt.Sprint("--snapshot-bytes-per-second=", slowSnapshots))
	if s.stepsClocks {
		m.spec.Path = filepath.Join(s.planner.BinDir, skewedStore)
		m.flags("--clock-offset-file=" + m.clockFile())
	}
	return m, s.planner.Err
}

func (s *pairSite) newMachine(dir string, d launch.Daemon) *pairMachine {
	m := &pairMachine{*newProcess(filepath.Base(dir), dir, pairs.Stores, d)}
	m.dataDir, m.spec.Log = dir, filepath.Join(s.logDir, m.name+".log")
	s.machines = append(s.machines, m)
	return m
}

func (s *pairSite) Miructl(ctx context.Context, args []string, in io.Reader, out io.Writer) error {
	cmd := exec.CommandContext(ctx, filepath.Join(s.planner.BinDir, "miructl"), args...)
	// Hide the user's own miructl profile and environment variables, which may point to another cluster.
	cmd.Env = []string{"HOME=" + s.logDir}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = in, out, out
	return cmd.Run()
}

// Search passes the content of each SST file and write-ahead log under a directory to the callback. The callback may
// see data of a removed replica, because that data stays in a write-ahead log until RocksDB deletes the file.
func (s *pairSite) Search(dir string, visit func([]byte)) error {
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if ext := filepath.Ext(path); err == nil && (ext == ".sst" || ext == ".log") {
			var data []byte
			data, err = os.ReadFile(path)
			visit(data)
		}
		return unlessMissing(err)
	})
}

// pairMachine lets a test of two combined faults control one real process and its data directory. It implements
// pairs.Machine.
type pairMachine struct{ process }

func (m *pairMachine) Addr() string { return m.addr }

func (m *pairMachine) EtcdAddr() string { return m.entry.Etcd }

func (m *pairMachine) Start(discardLog bool) (err error) {
	spec := m.spec
	if discardLog && m.logDir != "" {
		spec.Args = append(slices.Clone(spec.Args), "--copied-raft-log=discard")
	}
	m.child, err = proc.Start(spec)
	return err
}

func (m *pairMachine) Running() bool {
	if m.child == nil {
		return false
	}
	_, ended := m.child.Ended()
	return !ended
}

func (m *pairMachine) Kill()      { m.signalIfRunning(syscall.SIGKILL) }
func (m *pairMachine) Terminate() { m.signalIfRunning(syscall.SIGTERM) }

func (m *pairMachine) signalIfRunning(s syscall.Signal) { _ = m.signal(s) }

// Reboot simulates a reboot by deleting the Raft log, which by default is kept in memory. Unlike a real reboot, it
// keeps unsynced data on disk. The loss of such data is tested in power.go and in the simulator.
func (m *pairMachine) Reboot() error { return m.loseLog() }

func (m *pairMachine) SetClock(offset time.Duration) error {
	return setClocks([]*process{&m.process}, offset)
}

func (m *pairMachine) Snapshot(to string) error {
	m.signalIfRunning(syscall.SIGSTOP)
	defer m.signalIfRunning(syscall.SIGCONT)
	// Copy the data directory, with retries. The first attempt can fail if the process was renaming a file when it
	// got the signal.
	return launch.Await(context.Background(), startTakes, func(context.Context) error {
		return errors.Join(os.RemoveAll(to), os.CopyFS(to, os.DirFS(m.dataDir)))
	})
}

// DamageCopies corrupts the store's replicas on disk. It overwrites a few bytes in each SST file of at least 256 KiB.
func (m *pairMachine) DamageCopies() error {
	const coldTableBytes = slowSnapshots / 4
	tables, err := filepath.Glob(filepath.Join(m.dataDir, "db", "*.sst"))
	for _, path := range tables {
		if info, missing := os.Stat(path); missing == nil && info.Size() >= coldTableBytes {
			err = errors.Join(err, unlessMissing(overwrite(path, info.Size()/3)))
		}
	}
	return err
}

func overwrite(path string, offset int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.WriteAt(bytes.Repeat([]byte{'X'}, 8), offset)
	return err
}

func (m *pairMachine) DamageDatabase() error {
	return unlessMissing(os.Remove(filepath.Join(m.dataDir, "db", "CURRENT")))
}

func unlessMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

package disk

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// Loss says what is lost in a power cut.
type Loss string

// The kinds of loss.
const (
	LoseAll  Loss = "everything unsynced"
	LoseSome Loss = "random unsynced pages and names"
	// LoseLogTail loses only the unsynced end of RocksDB's second-newest write-ahead log. The newest log and all
	// other files survive.
	LoseLogTail Loss = "the unsynced end of the older write-ahead log"
	// LoseDisk leaves an empty disk, as a replacement would be.
	LoseDisk Loss = "all files"
)

// ErrNoFUSE means that this machine does not let the user mount.
var ErrNoFUSE = errors.New("cannot mount a FUSE file system, which needs /dev/fuse, and root or fusermount3")

// answerTimeout is how long a Disk waits for its FUSE server process to answer a request, or to exit.
const answerTimeout = time.Minute

// Disk controls an in-memory FUSE file system into which a test injects faults. Only one goroutine at a time may use
// it.
type Disk struct {
	dir       string
	server    *exec.Cmd
	requests  io.WriteCloser
	responses *json.Decoder
}

// Mount mounts an empty disk on a directory. It starts the given command, which must call Serve for that directory.
func Mount(dir string, server *exec.Cmd) (*Disk, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	server.Stderr = os.Stderr
	// Give the FUSE server its own process group. Otherwise Ctrl-C would kill it before it could unmount the disk.
	server.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	requests, err := server.StdinPipe()
	if err != nil {
		return nil, err
	}
	responses, err := server.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := server.Start(); err != nil {
		return nil, fmt.Errorf("start the server of a disk: %w", err)
	}
	d := &Disk{dir: dir, server: server, requests: requests, responses: json.NewDecoder(responses)}
	answer, err := d.ask(request{Op: opPowerOn})
	if answer.Error != "" {
		err = fmt.Errorf("%w: %w", ErrNoFUSE, err)
	}
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// PowerOff begins a power cut: all syncs fail from now on, including those that are blocked. The unsynced data is
// discarded later, by PowerOn.
func (d *Disk) PowerOff() error { return d.do(request{Op: opPowerOff}) }

// PowerOn discards the unsynced changes that the given Loss selects, and mounts the disk again. No file may be open.
func (d *Disk) PowerOn(loss Loss, seed uint64) error {
	return d.do(request{Op: opPowerOn, Loss: loss, Seed: seed})
}

// StallAtLogSwitch prepares a power cut that hits while two of RocksDB's write-ahead logs are unsynced. The disk
// waits for a write to a new *.log file while the previous one is unsynced. From then on, it blocks all syncs of the
// two files until PowerOff.
func (d *Disk) StallAtLogSwitch() error { return d.do(request{Op: opArm}) }

// Stalled reports whether the disk has begun to block the syncs of RocksDB's two newest write-ahead logs, as
// StallAtLogSwitch has requested. A power cut with LoseLogTail then loses the end of the older log, but keeps the
// newer log.
func (d *Disk) Stalled() (bool, error) {
	answer, err := d.ask(request{Op: opStatus})
	return answer.Stalled, err
}

// Fill sets the free space that the disk reports. At zero no file can grow.
func (d *Disk) Fill(freeBytes int64) error { return d.do(request{Op: opFill, Free: freeBytes}) }

// MakeRoom undoes Fill.
func (d *Disk) MakeRoom() error { return d.Fill(capacityBytes) }

// SetTrouble replaces the fault that the disk injects. It also wakes the I/O calls that hang because of the previous
// fault.
func (d *Disk) SetTrouble(t Trouble) error { return d.do(request{Op: opTrouble, Trouble: t}) }

// Spoil makes the page at an offset unreadable until it is written, like a bad sector. The file's
// path is relative to the mount point.
func (d *Disk) Spoil(file string, offset int64) error {
	return d.do(request{Op: opSpoil, File: file, Offset: offset})
}

// Hits counts the calls that were affected by an injected Trouble, a bad sector or a full disk.
func (d *Disk) Hits() (int, error) {
	answer, err := d.ask(request{Op: opStatus})
	return answer.Hits, err
}

// Close unmounts the disk and discards its content.
func (d *Disk) Close() error {
	defer d.watchdog().Stop()
	d.requests.Close()
	err := d.server.Wait()
	if err != nil {
		// The FUSE server has failed, and may have left the disk mounted. Try to unmount the disk. Ignore an error,
		// because the disk may already be unmounted.
		_ = syscall.Unmount(d.dir, syscall.MNT_DETACH)
	}
	return err
}

func (d *Disk) do(r request) error {
	_, err := d.ask(r)
	return err
}

func (d *Disk) ask(r request) (response, error) {
	defer d.watchdog().Stop()
	var answer response
	err := json.NewEncoder(d.requests).Encode(r)
	if err == nil {
		err = d.responses.Decode(&answer)
	}
	if err != nil {
		return answer, fmt.Errorf("the server of the disk %s does not answer: %w", d.dir, err)
	}
	if answer.Error != "" {
		return answer, fmt.Errorf("disk %s: %s", d.dir, answer.Error)
	}
	return answer, nil
}

func (d *Disk) watchdog() *time.Timer {
	return time.AfterFunc(answerTimeout, func() { _ = d.server.Process.Kill() })
}

package disk

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

type operation int

const (
	opStatus operation = iota
	opPowerOn
	opPowerOff
	opArm
	opFill
	opTrouble
	opSpoil
)

type request struct {
	Op   operation
	Loss Loss
	Seed uint64
	Free int64

	Trouble Trouble
	File    string
	Offset  int64
}

type response struct {
	Error   string
	Stalled bool
	Hits    int
}

type server struct {
	dir    string
	volume *volume
	fuse   *fuse.Server // nil while nothing is mounted
}

// Serve answers the requests of a Disk for the given mount point. It unmounts when the input ends, which also happens
// when the controlling process dies.
func Serve(dir string, in io.Reader, out io.Writer) error {
	s := &server{dir: dir, volume: newVolume()}
	requests, responses := json.NewDecoder(in), json.NewEncoder(out)
	for {
		var r request
		if requests.Decode(&r) != nil || responses.Encode(s.handle(r)) != nil {
			s.apply(request{Op: opPowerOff})
			return s.unmount()
		}
	}
}

func (s *server) handle(r request) response {
	if r.Op != opPowerOn {
		return s.apply(r)
	}
	err := s.unmount() // Remount the disk, so that the kernel cannot serve lost data from its caches.
	if err == nil {
		s.apply(r)
		err = s.mount()
	}
	if err != nil {
		return response{Error: err.Error()}
	}
	return response{}
}

func (s *server) apply(r request) response {
	v := s.volume
	defer v.lock()()
	switch r.Op {
	case opPowerOn:
		v.powerOn(r.Loss, r.Seed)
	case opPowerOff:
		v.powerOff()
	case opArm:
		v.armed = true
	case opFill:
		v.free = r.Free
	case opTrouble:
		v.trouble = r.Trouble
		v.wake.Broadcast()
	case opSpoil:
		if err := v.spoil(r.File, r.Offset); err != nil {
			return response{Error: err.Error()}
		}
	case opStatus: // changes nothing; the response carries the status
	}
	return response{Stalled: v.stalled, Hits: v.hits}
}

// mount mounts the volume with fuse.NewServer. The usual helper, fs.Mount, also opens a file in the new mount. This
// process serves the mount itself, so opening a file there could deadlock.
func (s *server) mount() error {
	// Let the kernel cache metadata for a long time. The cache cannot become stale, because the kernel sees every
	// change to the disk.
	cached := time.Hour
	options := &fs.Options{
		EntryTimeout: &cached, AttrTimeout: &cached,
		MountOptions: fuse.MountOptions{Name: "miruchaos", DirectMount: true, DisableXAttrs: true, DisableSplice: true, MaxWrite: 1 << 20},
	}
	mounted, err := fuse.NewServer(fs.NewNodeFS(&node{volume: s.volume, inode: s.volume.root}, options), s.dir, &options.MountOptions)
	if err != nil {
		return err
	}
	s.fuse = mounted
	go mounted.Serve()
	return nil
}

func (s *server) unmount() error {
	mounted := s.fuse
	if mounted == nil {
		return nil
	}
	s.fuse = nil
	// Force the unmount, which ends the FUSE connection at once. A container that has started since the mount may
	// hold a copy of it, and a plain unmount would wait for that container to exit.
	forced := syscall.Unmount(s.dir, syscall.MNT_FORCE|syscall.MNT_DETACH)
	if forced == nil {
		mounted.Wait()
		return nil
	}
	// Only root may force an unmount. For other users, the library runs fusermount3.
	if err := mounted.Unmount(); err != nil {
		return fmt.Errorf("unmount %s: %w", s.dir, errors.Join(forced, err))
	}
	return nil
}

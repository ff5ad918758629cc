package disk

import (
	"math/rand/v2"
	"strings"
	"sync"
	"syscall"
	"time"
)

// capacityBytes is the size that a volume reports. All of it counts as free
// unless Disk.Fill says otherwise.
const capacityBytes = 16 << 30

// volume holds the files and injected faults of a simulated disk. It survives the remount after a power cut. Its
// mutex also guards all its inodes.
type volume struct {
	mu     sync.Mutex
	root   *inode
	inodes uint64
	off    bool
	wake   sync.Cond // wakes hung calls when the power goes off or the injected fault changes

	free    int64
	trouble Trouble
	hits    int // the number of I/O calls affected by an injected fault, a bad page or a full disk

	// olderLog and newerLog are RocksDB's two newest write-ahead logs. Disk.StallAtLogSwitch sets "armed". If
	// newerLog is then written while olderLog is unsynced, the disk sets "stalled", which blocks the syncs of both
	// files.
	olderLog, newerLog *inode
	armed, stalled     bool
}

func newVolume() *volume {
	v := &volume{root: newInode(1, syscall.S_IFDIR|0o700), inodes: 1, free: capacityBytes}
	v.wake.L = &v.mu
	return v
}

// lock locks the volume, and returns the function that unlocks it. Use it as defer v.lock()().
func (v *volume) lock() (unlock func()) {
	v.mu.Lock()
	return v.mu.Unlock
}

func (v *volume) create(dir *inode, name string, mode uint32) *inode {
	v.inodes++
	n := newInode(v.inodes, mode)
	dir.change(names{name: n})
	if strings.HasSuffix(name, ".log") && !v.stalled {
		v.olderLog, v.newerLog = v.newerLog, n
	}
	return n
}

func (v *volume) write(n *inode, data []byte, offset int64) syscall.Errno {
	if v.free == 0 && offset+int64(len(data)) > n.size {
		v.hits++
		return syscall.ENOSPC
	}
	if v.armed && n == v.newerLog && v.olderLog != nil && v.olderLog.size > v.olderLog.syncedSize {
		v.stalled = true
	}
	n.write(data, offset)
	return 0
}

func (v *volume) sync(n *inode) syscall.Errno {
	// After StallAtLogSwitch, the test needs RocksDB to write to its new write-ahead log while the older log is still
	// unsynced. Delay the older log's sync, to give RocksDB time for this write.
	if v.armed && n == v.olderLog {
		v.mu.Unlock()
		time.Sleep(200 * time.Millisecond) // Do not wait until RocksDB writes to the new log, because RocksDB may be waiting for this sync.
		v.mu.Lock()
	}
	for v.stalled && !v.off && (n == v.olderLog || n == v.newerLog) {
		v.wake.Wait()
	}
	if v.off {
		return syscall.EIO
	}
	n.sync()
	return 0
}

func (v *volume) powerOff() {
	v.off = true
	v.wake.Broadcast()
}

func (v *volume) powerOn(loss Loss, seed uint64) {
	if loss == LoseDisk {
		v.root = newInode(v.root.number, v.root.mode)
	}
	r := rand.New(rand.NewPCG(seed, 0))
	v.root.cut(func(n *inode) {
		switch {
		case loss == LoseSome:
			n.loseSome(r)
		case loss == LoseAll || n == v.olderLog:
			n.loseAll()
		}
	})
	v.off, v.armed, v.stalled = false, false, false
}

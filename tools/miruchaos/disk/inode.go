package disk

import (
	"maps"
	"math/rand/v2"
	"slices"
	"syscall"
)

const pageBytes = 4096

type page [pageBytes]byte

// inode is a file or directory, with what is needed to undo its unsynced changes.
type inode struct {
	number uint64
	mode   uint32

	size, syncedSize int64
	pages            map[int64]*page // the file's content by page number; a missing or nil page reads as zeros
	syncedPages      map[int64]*page // former content of the pages changed since the last sync
	badPages         []int64         // the pages that are unreadable until they are written

	entries names
	// undo lets a power cut roll back the directory's unsynced changes. Each element reverses one change, by mapping
	// the changed names to their previous inodes.
	undo []names
}

// names maps the file names in a directory to their inodes. In the argument of inode.change, a nil inode means that
// the name is to be removed.
type names map[string]*inode

func newInode(number uint64, mode uint32) *inode {
	return &inode{number: number, mode: mode, pages: map[int64]*page{}, syncedPages: map[int64]*page{}, entries: names{}}
}

func (n *inode) isDir() bool { return n.mode&syscall.S_IFMT == syscall.S_IFDIR }

func (n *inode) read(into []byte, offset int64) []byte {
	into = into[:max(0, min(int64(len(into)), n.size-offset))]
	for rest := into; len(rest) > 0; {
		p := n.pages[offset/pageBytes]
		if p == nil {
			p = new(page)
		}
		done := copy(rest, p[offset%pageBytes:])
		rest, offset = rest[done:], offset+int64(done)
	}
	return into
}

func (n *inode) write(data []byte, offset int64) {
	for len(data) > 0 {
		done := copy(n.dirty(offset / pageBytes)[offset%pageBytes:], data)
		data, offset = data[done:], offset+int64(done)
	}
	n.size = max(n.size, offset)
}

func (n *inode) truncate(size int64) {
	for i := range n.pages {
		if i >= size/pageBytes {
			clear(n.dirty(i)[max(0, size-i*pageBytes):])
		}
	}
	n.size = size
}

// dirty returns page i of the file for writing. It first saves the page's synced content, so that a power cut can
// restore it.
func (n *inode) dirty(i int64) *page {
	n.badPages = slices.DeleteFunc(n.badPages, func(bad int64) bool { return bad == i })
	if _, changed := n.syncedPages[i]; !changed {
		former, copied := n.pages[i], new(page)
		if former != nil {
			*copied = *former
		}
		n.syncedPages[i], n.pages[i] = former, copied
	}
	return n.pages[i]
}

// change sets entries of a directory atomically.
func (n *inode) change(to names) {
	former := names{}
	for name := range to {
		former[name] = n.entries[name]
	}
	n.undo = append(n.undo, former)
	n.set(to)
}

func (n *inode) set(to names) {
	maps.Copy(n.entries, to)
	maps.DeleteFunc(n.entries, func(_ string, child *inode) bool { return child == nil })
}

func (n *inode) sync() {
	n.syncedSize, n.syncedPages, n.undo = n.size, map[int64]*page{}, nil
}

// cut simulates a power cut for this inode, and then recursively for its surviving directory entries. The callback
// "lose" discards what an inode loses in the power cut.
func (n *inode) cut(lose func(*inode)) {
	lose(n)
	n.truncate(n.size)
	n.sync()
	for _, name := range slices.Sorted(maps.Keys(n.entries)) {
		n.entries[name].cut(lose)
	}
}

// loseAll undoes every unsynced change.
func (n *inode) loseAll() {
	n.size = n.syncedSize
	maps.Copy(n.pages, n.syncedPages)
	n.loseNames(0)
	n.sync()
}

// loseSome undoes none, all or a random part of the unsynced changes.
func (n *inode) loseSome(r *rand.Rand) {
	switch r.IntN(4) {
	case 0:
	case 1:
		n.loseAll()
	default:
		if n.size > n.syncedSize {
			n.size -= r.Int64N(n.size - n.syncedSize)
		}
		for _, i := range slices.Sorted(maps.Keys(n.syncedPages)) {
			if r.IntN(4) == 0 {
				n.pages[i] = n.syncedPages[i]
			}
		}
		n.loseNames(r.IntN(len(n.undo) + 1))
	}
	n.sync()
}

func (n *inode) loseNames(keep int) {
	for _, former := range slices.Backward(n.undo[keep:]) {
		n.set(former)
	}
}

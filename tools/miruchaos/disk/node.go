package disk

import (
	"context"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

// node implements the FUSE operations on an inode, for the duration of one mount. It need not check whether a name
// exists before changing it, nor implement file locks, because the kernel does both.
type node struct {
	fs.Inode
	volume *volume
	inode  *inode
}

var _ interface {
	fs.NodeLookuper
	fs.NodeReaddirer
	fs.NodeGetattrer
	fs.NodeSetattrer
	fs.NodeStatfser
	fs.NodeMkdirer
	fs.NodeCreater
	fs.NodeLinker
	fs.NodeRenamer
	fs.NodeUnlinker
	fs.NodeRmdirer
	fs.NodeOpener
	fs.NodeReader
	fs.NodeWriter
	fs.NodeFsyncer
} = (*node)(nil)

func (n *node) Lookup(ctx context.Context, name string, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	defer n.volume.lock()()
	child := n.inode.entries[name]
	if child == nil {
		return nil, syscall.ENOENT
	}
	return n.entry(ctx, child, out), 0
}

func (n *node) entry(ctx context.Context, child *inode, out *fuse.EntryOut) *fs.Inode {
	out.Attr = attributes(child)
	return n.NewInode(ctx, &node{volume: n.volume, inode: child}, fs.StableAttr{Mode: child.mode & syscall.S_IFMT, Ino: child.number})
}

func attributes(n *inode) fuse.Attr {
	return fuse.Attr{Ino: n.number, Mode: n.mode, Size: uint64(n.size), Nlink: 1, Owner: *fuse.CurrentOwner()}
}

func (n *node) Readdir(context.Context) (fs.DirStream, syscall.Errno) {
	defer n.volume.lock()()
	var list []fuse.DirEntry
	for name, child := range n.inode.entries {
		list = append(list, fuse.DirEntry{Name: name, Mode: child.mode, Ino: child.number})
	}
	return fs.NewListDirStream(list), 0
}

func (n *node) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	defer n.volume.lock()()
	out.Attr = attributes(n.inode)
	return 0
}

func (n *node) Setattr(_ context.Context, _ fs.FileHandle, in *fuse.SetAttrIn, out *fuse.AttrOut) syscall.Errno {
	defer n.volume.lock()()
	if size, ok := in.GetSize(); ok {
		n.inode.truncate(int64(size))
	}
	if mode, ok := in.GetMode(); ok {
		n.inode.mode = n.inode.mode&syscall.S_IFMT | mode
	}
	out.Attr = attributes(n.inode)
	return 0
}

func (n *node) Statfs(_ context.Context, out *fuse.StatfsOut) syscall.Errno {
	defer n.volume.lock()()
	free := uint64(n.volume.free / pageBytes)
	*out = fuse.StatfsOut{Blocks: capacityBytes / pageBytes, Bfree: free, Bavail: free, Bsize: pageBytes, Frsize: pageBytes, NameLen: 255}
	return 0
}

func (n *node) Mkdir(ctx context.Context, name string, mode uint32, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	defer n.volume.lock()()
	return n.entry(ctx, n.volume.create(n.inode, name, syscall.S_IFDIR|mode), out), 0
}

func (n *node) Create(ctx context.Context, name string, _, mode uint32, out *fuse.EntryOut) (*fs.Inode, fs.FileHandle, uint32, syscall.Errno) {
	defer n.volume.lock()()
	return n.entry(ctx, n.volume.create(n.inode, name, syscall.S_IFREG|mode), out), nil, 0, 0
}

func (n *node) Link(ctx context.Context, target fs.InodeEmbedder, name string, out *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	defer n.volume.lock()()
	child := target.(*node).inode
	n.inode.change(names{name: child})
	return n.entry(ctx, child, out), 0
}

func (n *node) Rename(_ context.Context, name string, parent fs.InodeEmbedder, newName string, flags uint32) syscall.Errno {
	defer n.volume.lock()()
	child, to := n.inode.entries[name], parent.(*node).inode
	switch replaced := to.entries[newName]; {
	case flags != 0:
		return syscall.EINVAL
	case replaced != nil && len(replaced.entries) > 0:
		return syscall.ENOTEMPTY
	case to == n.inode:
		to.change(names{name: nil, newName: child})
	default:
		to.change(names{newName: child})
		n.inode.change(names{name: nil})
		// If a directory has moved, immediately sync its old and its new parent. Otherwise a power cut could undo
		// half of the move, and leave a directory inside itself.
		if child.isDir() {
			to.sync()
			n.inode.sync()
		}
	}
	return 0
}

func (n *node) Unlink(_ context.Context, name string) syscall.Errno {
	defer n.volume.lock()()
	if len(n.inode.entries[name].entries) > 0 {
		return syscall.ENOTEMPTY
	}
	n.inode.change(names{name: nil})
	return 0
}

func (n *node) Rmdir(ctx context.Context, name string) syscall.Errno { return n.Unlink(ctx, name) }

func (n *node) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	defer n.volume.lock()()
	return nil, 0, n.volume.suffer(Opens, n)
}

func (n *node) Read(_ context.Context, _ fs.FileHandle, into []byte, offset int64) (fuse.ReadResult, syscall.Errno) {
	defer n.volume.lock()()
	if errno := n.volume.suffer(Reads, n); errno != 0 {
		return nil, errno
	}
	data, errno := n.volume.read(n.inode, into, offset)
	if errno != 0 {
		return nil, errno // The result must be nil, because go-fuse ignores an error that comes with a result.
	}
	return fuse.ReadResultData(data), 0
}

func (n *node) Write(_ context.Context, _ fs.FileHandle, data []byte, offset int64) (uint32, syscall.Errno) {
	defer n.volume.lock()()
	if errno := n.volume.suffer(Writes, n); errno != 0 {
		return 0, errno
	}
	return uint32(len(data)), n.volume.write(n.inode, data, offset)
}

func (n *node) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno {
	defer n.volume.lock()()
	if errno := n.volume.suffer(Syncs, n); errno != 0 {
		return errno
	}
	return n.volume.sync(n.inode)
}

package segment

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// Recovery holds the logs recovered from the previous boot.
type Recovery struct {
	// Persisted holds the Raft logs that were recovered completely. A complete log does not guarantee that the
	// replica keeps its ID: that also depends on the replica's data in the engine (R30).
	Persisted map[ident.PeerID]raftlog.Persisted
	// Lost holds the replicas with incomplete logs, and the cause.
	Lost map[ident.PeerID]error
	// Void lists the workers whose files are invalid. It maps the worker's number to the cause. All logs in those
	// files are lost. Recovery.Lost may name only some of the affected replicas, because unreadable records do not
	// reveal their replica.
	Void map[int]error
	// Copied holds the complete Raft logs that the policy RefuseCopies has rejected. Their files were copied, for
	// example from a backup, so the logs may be outdated. Recovery.Lost lists their replicas too.
	Copied map[ident.PeerID]raftlog.Persisted
}

// Recover reads the Raft logs from the files that the manifest lists. It normally reports corrupt or missing files in
// the result. It returns an error in two cases:
//   - It cannot tell whether the files are intact, for example because they have a newer format.
//   - The administrator has asked to use copied files (UseCopies), but they are incomplete.
//
// After an error, the store must not start until an administrator has acted.
func (d *Dir) Recover(v Manifest) (*Recovery, error) { return d.former().recoverLogs(v) }

// Inspect reads the Raft logs of a stopped store, and changes no file. It also accepts copies of a log on disk, because
// its caller never acts on a log. Of the result, only Persisted and the causes in Lost and Void are meaningful.
func Inspect(path string, owner Owner, disk bool, v Manifest) (*Recovery, error) {
	d := &Dir{options: Options{Path: path, Owner: owner, Boot: v.Boot + 1, Disk: disk}}
	r, err := d.recoverLogs(v)
	if err != nil {
		return nil, err
	}
	maps.Copy(r.Persisted, r.Copied)
	return r, nil
}

func (d *Dir) recoverLogs(v Manifest) (*Recovery, error) {
	r := &Recovery{
		Persisted: map[ident.PeerID]raftlog.Persisted{}, Copied: map[ident.PeerID]raftlog.Persisted{},
		Lost: map[ident.PeerID]error{}, Void: map[int]error{},
	}
	if v.None() {
		return r, nil
	}
	if v.Boot >= d.options.Boot {
		return nil, fmt.Errorf("recover the raft log: its record is of boot %d, and this is boot %d: "+
			"the data directory was restored from a copy", v.Boot, d.options.Boot)
	}
	names, err := d.list()
	if err != nil {
		return nil, err
	}
	for i, span := range v.Sequences {
		s := source{dir: d, boot: v.Boot, sequence: uint64(i), span: span}
		replay, err := s.read(names)
		var found *damage
		switch {
		case err == nil && s.copied:
			r.addCopied(i, replay, d.options.Copies)
		case err == nil:
			r.add(replay)
		case errors.As(err, &found) && d.options.Disk && d.options.Copies == UseCopies:
			return nil, fmt.Errorf("the copy cannot be used: %w; copy the file again, or start with --copied-raft-log=discard", err)
		case errors.As(err, &found):
			r.Void[i] = err
			r.lose(replay, err)
		default:
			return nil, fmt.Errorf("recover sequence %d of the raft log: %w; %s, or rename %s, "+
				"which may hold the only copy of acknowledged writes: its replicas then rejoin with new IDs",
				i, err, remedy(err), d.options.Path)
		}
	}
	return r, nil
}

// WhyLost returns why r lacks a replica's log.
func (r *Recovery) WhyLost(peer ident.PeerID) error {
	if err := r.Lost[peer]; err != nil {
		return err
	}
	for _, sequence := range slices.Sorted(maps.Keys(r.Void)) {
		return r.Void[sequence]
	}
	return errors.New("no file holds it")
}

// remedy tells the administrator what to do about an error in reading the Raft log files.
func remedy(err error) string {
	if errors.Is(err, ErrNewerFormat) {
		return "start the newer version"
	}
	return "make it readable"
}

// add takes the Raft logs that were replayed from one worker's valid files. It puts complete logs into r.Persisted,
// and lists the other replicas in r.Lost.
func (r *Recovery) add(found *replay) {
	for p, rep := range found.replicas {
		if _, twice := r.Persisted[p]; twice || r.Lost[p] != nil {
			delete(r.Persisted, p)
			r.Lost[p] = damaged("it has records in more than one sequence")
			continue
		}
		if err := rep.checkComplete(); err != nil {
			r.Lost[p] = err
			continue
		}
		r.Persisted[p] = rep.kept
	}
}

// lose is called if a worker's files are invalid. It adds every replica found in those files to r.Lost.
func (r *Recovery) lose(found *replay, why error) {
	for p := range found.replicas {
		delete(r.Persisted, p)
		r.Lost[p] = why
	}
}

// source reads the series of files that one worker wrote in an earlier boot.
type source struct {
	dir      *Dir
	boot     ident.Boot
	sequence uint64
	span     Span

	buf []byte
	// copied is true if any of the files is a copy. A copy's inode differs from the inode that its header records.
	copied bool
}

// read replays the worker's files in the range s.span. If a file is corrupt or missing, read returns what it has
// replayed so far along with the error, so that the caller can identify the affected replicas.
func (s *source) read(names []fileName) (*replay, error) {
	replay := newReplay()
	if s.span == (Span{}) {
		return replay, nil
	}
	invariant.True(s.span.valid(), "segment: a record names files %d to %d", s.span.Oldest, s.span.Newest)
	if err := s.checkUnlisted(names); err != nil {
		return replay, err
	}
	before := Mark{}
	for number := s.span.Oldest; number <= s.span.Newest; number++ {
		length, err := s.readFile(number, before, replay)
		if errors.Is(err, errTorn) {
			return replay, s.checkUnpublished(number)
		}
		if err != nil {
			return replay, wrap(err, fileName{s.boot, s.sequence, number})
		}
		before = Mark{number, length}
	}
	return replay, nil
}

// checkUnpublished checks that a power failure can explain why a segment file is cut short. After a power failure,
// the files that follow it would contain no synced records. "from" is the number of the first of those files. The
// check fails if any of their headers has a nonzero synced ("published") length.
func (s *source) checkUnpublished(from uint64) error {
	for number := from; number <= s.span.Newest; number++ {
		n := fileName{s.boot, s.sequence, number}
		page, err := os.ReadFile(s.dir.path(n))
		if errors.Is(err, os.ErrNotExist) {
			return damaged("%s: it is missing", n)
		}
		if err != nil {
			return err
		}
		_, sum, err := decodeHeader(page)
		if err != nil {
			return wrap(err, n)
		}
		length, err := publishedLength(page, sum)
		if err == nil && length > 0 {
			err = damaged("the file before it is torn, and %d bytes of this one were published", length)
		}
		if err != nil {
			return wrap(err, n)
		}
	}
	return nil
}

// wrap adds the file's name to an error. It preserves the error type *damage, which marks a file as invalid.
func wrap(err error, n fileName) error {
	var found *damage
	if errors.As(err, &found) {
		return damaged("%s: %v", n, err)
	}
	return fmt.Errorf("%s: %w", n, err)
}

// checkUnlisted fails if records were written to a file after s.span.Newest. Such a file shows that the Manifest is out
// of date.
func (s *source) checkUnlisted(names []fileName) error {
	for _, n := range names {
		if n.boot != s.boot || n.sequence != s.sequence || n.number <= s.span.Newest {
			continue
		}
		info, err := os.Stat(s.dir.path(n))
		if err != nil {
			return err
		}
		if info.Size() > headerBytes {
			return damaged("%s: it was written to, and the store's record does not name it: the record is older than the files", n)
		}
	}
	return nil
}

// readFile replays one file, and returns the length of its valid records.
func (s *source) readFile(number uint64, before Mark, into *replay) (uint32, error) {
	f, err := os.Open(s.dir.path(fileName{s.boot, s.sequence, number}))
	if errors.Is(err, os.ErrNotExist) {
		return 0, damaged("it is missing")
	}
	if err != nil {
		return 0, err
	}
	defer f.Close()
	length, sum, err := s.readHeader(f, number)
	if err != nil {
		return 0, err
	}
	data, err := s.readRecords(f, length)
	if err != nil {
		return 0, err
	}
	into.open(before)
	if !s.dir.options.Disk {
		return length, scan(data, sum, into.visit)
	}
	return s.readSynced(f, number, data, sum, into)
}

// errTorn means that a file must not be replayed, because the previous file has lost its last records, as can happen
// in a power failure.
var errTorn = errors.New("the file before it was torn")

// readSynced replays one file of a Raft log that is kept on disk rather than in memory. It reads the records that the
// header declares valid. It also reads any intact records after them, because they may have been synced too.
func (s *source) readSynced(f *os.File, number uint64, published []byte, sum uint32, into *replay) (uint32, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	data, err := s.readRecords(f, uint32(max(info.Size()-headerBytes, int64(len(published)))))
	if err != nil {
		return 0, err
	}
	whole := data[:intactLength(data, len(published), sum)]
	if len(published) == 0 && into.torn(whole, sum) {
		return 0, errTorn
	}
	if err := scan(whole, sum, into.visit); err != nil {
		return 0, err
	}
	length := uint32(len(whole))
	if number == s.span.Reached.Number && length < s.span.Reached.Length {
		return 0, damaged("it ends after %d bytes of records, and the store's record knows of %d: it is an older copy", length, s.span.Reached.Length)
	}
	return length, nil
}

// intactLength returns the offset at which a file's intact records end. It checks only the records after the offset
// "published", which is the length stored in the file's header.
func intactLength(data []byte, published int, sum uint32) int {
	at := published
	for at < len(data) {
		payload, err := next(data[at:], sum)
		if err != nil {
			break
		}
		at += recordBytes + len(payload)
	}
	return at
}

// readHeader reads a segment file's header, and checks that this is the expected file. It returns the length of the
// valid records and the header's checksum. For a log in memory, it also fails if the file is shorter than the
// Manifest says. Such a file is an outdated copy.
func (s *source) readHeader(f *os.File, number uint64) (length, sum uint32, err error) {
	info, err := f.Stat()
	if err != nil {
		return 0, 0, err
	}
	page := make([]byte, headerBytes)
	n, err := f.ReadAt(page, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return 0, 0, err
	}
	h, sum, err := decodeHeader(page[:n])
	if err != nil {
		return 0, 0, err
	}
	want := header{
		owner: s.dir.options.Owner, boot: s.boot, sequence: s.sequence, number: number,
		disk: s.dir.options.Disk, inode: inodeOf(info),
	}
	s.copied = s.copied || h.inode != want.inode
	if err := h.differs(&want); err != nil {
		return 0, 0, err
	}
	length, err = publishedLength(page, sum)
	if err == nil && !h.disk && number == s.span.Reached.Number && length < s.span.Reached.Length {
		err = damaged("it ends after %d bytes of records, and the store's record knows of %d: it is an older copy", length, s.span.Reached.Length)
	}
	return length, sum, err
}

// readRecords reads the given number of bytes of records from a file. The bytes are valid until the next call.
func (s *source) readRecords(f *os.File, length uint32) ([]byte, error) {
	if cap(s.buf) < int(length) {
		s.buf = make([]byte, length)
	}
	data := s.buf[:length]
	if n, err := f.ReadAt(data, headerBytes); err == io.EOF && n < len(data) {
		return nil, damaged("it ends after %d bytes of records, of %d published", n, length)
	} else if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return data, nil
}

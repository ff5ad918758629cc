package kvnode

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/disk/durable"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
)

// witnessFile saves how far each other store has synced its database, as a sequence number that grows with each
// write. If a store later shows a lower number, it is running on an outdated copy of its data directory. The file
// lets this store detect that even after a power failure (R1).
//
// The numbers need a file outside the database. Writing them to the database would raise this store's own sequence
// number, which the peers would record in turn. An idle cluster would then never stop writing.
//
// The file has a header (label), one witnessEntry for each store, and a CRC-32 of both. The header includes this
// store's address, so a clone at another address ignores the file. The stores of a cloned cluster were copied at
// different moments, and would otherwise refuse each other as outdated.
type witnessFile struct{ path, label string }

type witnessEntry struct{ Store, Boot, Nonce, Sequence uint64 }

func (n *Node) witnessFile() witnessFile {
	return witnessFile{n.dir.path("witnessed"), fmt.Sprintf("format 1 of directory %s at %s\n", n.local.Identity.DirectoryId, n.Addr())}
}

// saveWitnessed periodically saves what this store has witnessed of its peers: how much data each has synced. The
// function runs until ctx ends.
func (n *Node) saveWitnessed(ctx context.Context) {
	file := n.witnessFile()
	saved, failing := file.encode(nil), false
	for tick := time.Tick(witnessInterval); ; {
		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
		content := file.encode(n.transport.Witnessed())
		if bytes.Equal(content, saved) {
			continue
		}
		err := durable.WriteFile(file.path, content, 0o600)
		if err == nil {
			saved = content
		} else if !failing {
			n.config.Log.Warn("cannot record what the other stores have synced; check the disk", "cause", err)
		}
		failing = err != nil
	}
}

func (f witnessFile) encode(marks map[ident.StoreID]*metapb.BootMark) []byte {
	content := []byte(f.label)
	for _, id := range slices.Sorted(maps.Keys(marks)) {
		m := marks[id]
		// This cannot fail, because a witnessEntry has a fixed size.
		content, _ = binary.Append(content, binary.LittleEndian, witnessEntry{uint64(id), m.Boot, m.Nonce, m.Sequence})
	}
	return binary.LittleEndian.AppendUint32(content, crc32.ChecksumIEEE(content))
}

// addTo updates the map "known" from the file f. For each peer, the map holds a boot and the engine sequence number
// that the peer has synced. If the file has a higher sequence number for the same boot, that number replaces the one
// in the map.
func (f witnessFile) addTo(known map[ident.StoreID]*metapb.BootMark) error {
	content, err := os.ReadFile(f.path)
	if err != nil {
		return ignoreMissing(err)
	}
	end := len(content) - crc32.Size
	if end < 0 || crc32.ChecksumIEEE(content[:end]) != binary.LittleEndian.Uint32(content[end:]) {
		return fmt.Errorf("%s has a wrong checksum", f.path)
	}
	encoded, own := bytes.CutPrefix(content[:end], []byte(f.label))
	if !own {
		return nil
	}
	entries := make([]witnessEntry, len(encoded)/binary.Size(witnessEntry{}))
	if _, err := binary.Decode(encoded, binary.LittleEndian, entries); err != nil {
		return err
	}
	for _, e := range entries {
		if m := known[ident.StoreID(e.Store)]; m != nil && m.Boot == e.Boot && m.Nonce == e.Nonce {
			m.Sequence = max(m.Sequence, e.Sequence)
		}
	}
	return nil
}

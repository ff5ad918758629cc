package kvnode

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"

	"github.com/miruvor/miruvor/internal/disk/durable"
)

// placeName names the file in which a data directory records its own path, so that a clone at another path can be
// detected.
const placeName = "place"

// dirPlace records the path at which a data directory was last used, so that a clone of the directory can be
// detected. By default, the path of a Raft log in memory is derived from the cluster and store IDs, which a clone
// shares. An undetected clone on the same machine would therefore lock or take over the original's log (R69).
type dirPlace struct {
	Path      string `json:"path"`
	LogSuffix string `json:"log_suffix,omitempty"`
}

// logSuffix returns a suffix for the default path of the in-memory Raft log. A cloned data directory gets a new
// random suffix, so that it does not share the original's log. A directory counts as a clone if its path has changed,
// and the former path still holds a directory of the same store.
//
// The suffix is saved in the data directory. If saving fails, logSuffix returns a usable suffix together with the
// error.
func (d dataDir) logSuffix() (string, error) {
	path, err := filepath.Abs(string(d))
	if err != nil {
		return "", err
	}
	place := d.place()
	if place.Path == path {
		return place.LogSuffix, nil
	}
	if d.isCopyOf(dataDir(place.Path)) {
		place.LogSuffix = fmt.Sprintf("-%08x", rand.Uint32())
	}
	place.Path = path
	text, err := json.Marshal(place)
	if err == nil {
		err = durable.WriteFile(d.path(placeName), text, 0o600)
	}
	return place.LogSuffix, err
}

// place returns zero if the file is missing or corrupt.
func (d dataDir) place() (place dirPlace) {
	if text, err := os.ReadFile(d.path(placeName)); err == nil {
		_ = json.Unmarshal(text, &place)
	}
	return place
}

func (d dataDir) isCopyOf(other dataDir) bool {
	here, _ := os.Stat(string(d))
	there, err := os.Stat(string(other))
	if err != nil || os.SameFile(here, there) {
		return false
	}
	own, _ := d.owner()
	its, err := other.owner()
	return err == nil && own.Directory == its.Directory
}

package kvnode

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"

	"github.com/miruvor/miruvor/internal/disk/durable"
)

// placeName is the name of the file, in the data directory, that holds a dirPlace.
const placeName = "place"

// dirPlace records the path at which a data directory was last used, so that a clone can be detected. The default
// directory of a log in memory is named after cluster and store. An undetected clone on the same machine would
// therefore lock or consume the original's log (R69).
type dirPlace struct {
	Path      string `json:"path"`
	LogSuffix string `json:"log_suffix,omitempty"`
}

// logSuffix returns the suffix for the default directory of a log in memory. A clone of a data directory gets a new
// random suffix. A directory counts as a clone if its path has changed, and the former path still holds a directory
// of the same store. The returned suffix is valid even if it could not be saved.
func (d dataDir) logSuffix() (string, error) {
	path, err := filepath.Abs(string(d))
	if err != nil {
		return "", err
	}
	var place dirPlace
	if text, err := os.ReadFile(d.path(placeName)); err == nil {
		_ = json.Unmarshal(text, &place) // a damaged file is written again
	}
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

package bundle

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"filippo.io/age"

	"github.com/miruvor/miruvor/internal/disk/durable"
)

// maxHistory is the maximum number of entries in each of the lists State.Revisions and Plan.Departures. Both lists
// record past changes of the cluster, and are copied to every machine.
const maxHistory = 2000

// State is the content of cluster.json. Each machine's bundle is generated from it.
//
// Each change, except a renewal of certificates, gets a random ID, which is called a revision. A bundle lists all
// revisions so far. A machine accepts a bundle only if the list includes the last revision that the machine has
// installed. So the machine refuses an old bundle, and also a new bundle made from an outdated copy of cluster.json.
type State struct {
	Format int     `json:"format"`
	Plan   Plan    `json:"plan"`
	Backup *Backup `json:"backup,omitempty"`
	// Unfinished lists the departures that the running cluster has not completed yet. The field Plan already reflects
	// them.
	Unfinished []Departure `json:"unfinished,omitempty"`
	Rotation   Rotation    `json:"rotation,omitzero"`
	Revisions  Revisions   `json:"revisions,omitempty"`
	// Digest is a hash of the cluster's configuration. It lets State.revise detect any change, even a manual edit of
	// cluster.json. Each detected change adds an entry to Revisions.
	Digest string `json:"digest,omitempty"`
}

// Revisions is the history of a cluster's configuration in cluster.json. Each change is represented by a random ID,
// the oldest first. The list is empty in the files of release 0.5.
type Revisions []string

// Includes compares two histories of the cluster's configuration. It reports whether r contains the latest change in
// "other". If so, r is at least as new.
func (r Revisions) Includes(other Revisions) bool {
	return len(other) == 0 || slices.Contains(r, other[len(other)-1])
}

// HasPlan reports whether the directory contains cluster.json, which `cluster init` or `cluster adopt` writes.
func (d Dir) HasPlan() bool { return exists(d.stateFile()) }

// State reads cluster.json. If the file is missing, the error tells the user what to do.
func (d Dir) State() (State, error) {
	if !d.HasPlan() {
		return State{}, fmt.Errorf("%s does not exist: name the directory that miructl cluster init wrote with --dir. "+
			"If it is lost, run miructl cluster adopt", d.stateFile())
	}
	return d.load()
}

func (d Dir) load() (s State, err error) {
	text, err := os.ReadFile(d.stateFile())
	if err != nil {
		return s, err
	}
	decoder := json.NewDecoder(bytes.NewReader(bytes.TrimPrefix(text, []byte("\ufeff"))))
	decoder.DisallowUnknownFields()
	err = decoder.Decode(&s)
	if s.Format > newestFormat {
		return s, fmt.Errorf("a newer miructl wrote %s: use that release", d.stateFile())
	}
	if err == nil && decoder.More() {
		err = errors.New("text follows the closing brace")
	}
	if err == nil {
		err = s.validate()
	}
	if err != nil {
		return s, fmt.Errorf("%s: %w; correct the file, which must be JSON in UTF-8, or restore it from a copy", d.stateFile(), err)
	}
	// Choose the machines that run the backup, in case the file comes from release 0.5, which does not record them.
	s.Plan.placeBackup()
	return s, nil
}

func (s State) validate() error {
	if s.Plan.ID == "" {
		return errors.New("the plan has no id")
	}
	if !slices.Contains([]Stage{"", TrustBoth, UseNew, DropOld}, s.Rotation.Stage) {
		return fmt.Errorf("a rotation has no stage %q", s.Rotation.Stage)
	}
	if s.Backup == nil {
		return s.Plan.validate()
	}
	if _, err := age.ParseX25519Recipient(s.Backup.Recipient); err != nil {
		return errors.New("the backup's recipient is not a public key, as the first line of backup.key has it")
	}
	return errors.Join(s.Plan.validate(), s.Backup.validate())
}

func (d Dir) save(s *State) error {
	s.Format = newestFormat
	return durable.WriteFile(d.stateFile(), jsonOf(s), 0o600)
}

// revise appends a random ID to s.Revisions if the configuration has changed. Machines use these IDs to refuse an
// outdated configuration. The configuration covers the machines, the backup, the stage of a CA rotation, and the
// credentials.
func (s *State) revise(a Access) {
	if now := digest(jsonOf([]any{s.Plan, s.Backup, s.Rotation.Stage, a})); now != s.Digest {
		s.Digest, s.Revisions = now, appendRecent(s.Revisions, randomName())
	}
}

func appendRecent[T any](history []T, latest T) []T {
	return append(slices.Clone(history[max(0, len(history)+1-maxHistory):]), latest)
}

func randomName() string { return strings.ToLower(rand.Text()[:16]) }

func digest[T string | []byte](text T) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text))) }

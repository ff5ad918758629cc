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

// maxHistory bounds the lengths of the lists State.Revisions and Plan.Departures, which each bundle carries.
const maxHistory = 2000

// State is the content of cluster.json.
//
// Each change of the bundles' contents, except a renewal of certificates, adds a revision with a random name. A
// bundle lists the history of revisions. A machine accepts a bundle only if that list has the revision that the
// machine installed last. An old bundle therefore cannot undo a change. Nor can a bundle from a stale copy of the
// directory, however many revisions were added to that copy.
type State struct {
	Format int     `json:"format"`
	Plan   Plan    `json:"plan"`
	Backup *Backup `json:"backup,omitempty"`
	// Unfinished lists the moves, replacements and removals of machines that are in the plan, but are not yet
	// complete in the running cluster.
	Unfinished []Departure `json:"unfinished,omitempty"`
	Rotation   Rotation    `json:"rotation,omitzero"`
	Revisions  Revisions   `json:"revisions,omitempty"`
	// Digest is a hash of the bundles' settings at the last revision. It lets the method revise detect any change,
	// even an edit by hand.
	Digest string `json:"digest,omitempty"`
}

// Revisions is the history of a plan: one random name for each change, the oldest first. The list is empty in the
// files of release 0.5.
type Revisions []string

// Includes reports whether this history has all changes of the given history.
func (r Revisions) Includes(other Revisions) bool {
	return len(other) == 0 || slices.Contains(r, other[len(other)-1])
}

// HasPlan reports whether Init or Adopt has written the directory.
func (d Dir) HasPlan() bool { return exists(d.stateFile()) }

// State reads cluster.json.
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
	if s.Format > format {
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
	s.Plan.placeBackup() // Release 0.5 did not record which machines run the backup.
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
	s.Format = format
	return durable.WriteFile(d.stateFile(), jsonOf(s), 0o600)
}

// revise adds a revision if the plan, the backup, the stage of the CA rotation or the credentials have changed since
// the last revision.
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

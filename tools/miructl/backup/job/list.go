package job

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// List is one run of `miructl backup ls`. It needs no cluster.
type List struct {
	Terminal admin.Terminal
	// Shortfalls records the backups that are out of date, not whole or not of one moment. It is used only if Verify is set.
	Shortfalls *exit.Shortfalls
	Identities backup.Identities
	// Verify reads all data. Without it, only the presence and the sizes of the files are checked.
	Verify bool

	// Listing is the result. Each call of Add appends the backups that it finds at one location.
	Listing  Listing
	failures []error
}

// Listing describes the backups at some locations. A continuous backup has one entry in Chains for each unbroken
// series of incremental backups.
type Listing struct {
	Backups []Summary      `json:"backups"`
	Chains  []ChainSummary `json:"chains,omitempty"`
}

// Summary describes a single backup.
type Summary struct {
	Dir      string    `json:"dir"`
	State    string    `json:"state"` // complete, verified, damaged, unreadable
	Error    string    `json:"error,omitempty"`
	Cluster  string    `json:"cluster,omitempty"`
	Shards   int       `json:"shards,omitempty"`
	Started  time.Time `json:"started,omitzero"`
	Ended    time.Time `json:"ended,omitzero"`
	Keys     int64     `json:"keys"`
	Expiring int64     `json:"expiring"`
	Bytes    int64     `json:"bytes"`
	Stored   int64     `json:"stored"`
	Files    int       `json:"files"`
	// Collections counts the keys that are collections rather than strings.
	Collections int64 `json:"collections,omitempty"`
	// Holds is a list of the backup's contents, such as ["keys", "settings", "users"]. It has "strings" instead of
	// "keys" if collections were left out.
	Holds []string `json:"holds,omitempty"`

	Encrypted bool            `json:"encrypted,omitempty"`
	Excluded  backup.Excluded `json:"excluded_namespaces,omitempty"`

	// Kind is "cut" if the backup was read from one, and "scan" otherwise.
	Kind string      `json:"kind,omitempty"`
	Cut  *backup.Cut `json:"cut,omitempty"`
	// Lacks says in which ways the backup is not whole or not of one moment.
	Lacks []string `json:"lacks,omitempty"`
}

// Add adds a description of a location to l.Listing, even if the location cannot be read.
func (l *List) Add(ctx context.Context, at backup.Location) {
	l.failures = append(l.failures, l.add(ctx, at))
}

// Check fails if the backup at any location passed to Add is damaged or missing. If l.Verify is set, it also fails
// for one that is out of date, not whole or not of one moment.
func (l *List) Check() error {
	for _, c := range l.Listing.Chains {
		if l.Verify && c.Behind != "" {
			l.Shortfalls.Addf("%s %s", c.Dir, c.Behind)
		}
	}
	outcome := "the files are intact, but do not reach the present"
	for _, b := range l.Listing.Backups {
		if l.Verify && len(b.Lacks) > 0 {
			outcome = "the files are intact"
			l.Shortfalls.Addf("%s: %s", b.Dir, strings.Join(b.Lacks, "; "))
		}
	}
	return cmp.Or(backupError(errors.Join(l.failures...)), l.Shortfalls.Err(outcome))
}

// maxVerifications bounds the attempts at a verification, which starts over if its files are pruned meanwhile.
const maxVerifications = 3

func (l *List) add(ctx context.Context, at backup.Location) error {
	kinds, err := backup.KindsAt(ctx, at)
	if err != nil {
		return l.addUnreadable(at, err)
	}
	if !kinds.Continuous {
		return l.addSingle(ctx, at)
	}
	chains, err := l.describeChains(ctx, at)
	for attempt := 1; attempt < maxVerifications && errors.Is(err, backup.ErrPruned); attempt++ {
		chains, err = l.describeChains(ctx, at)
	}
	if kinds.Single && errors.Is(err, errNoDeltaYet) { // A backup process was refused here, and has left its claim.
		return l.addSingle(ctx, at)
	}
	l.Listing.Chains = append(l.Listing.Chains, chains...)
	if !kinds.Single {
		return err
	}
	l.Terminal.Warnf("%s holds both a continuous and a single backup, and a restore takes the newer: %s", at, separateKinds)
	return errors.Join(err, l.addSingle(ctx, at))
}

func (l *List) addSingle(ctx context.Context, at backup.Location) error {
	m, err := backup.ReadManifest(ctx, at)
	if err != nil {
		return l.addUnreadable(at, err)
	}
	m.Identities = l.Identities
	single, err := l.describeBackup(ctx, at, m)
	l.Listing.Backups = append(l.Listing.Backups, single)
	return err
}

func (l *List) addUnreadable(at backup.Location, err error) error {
	l.Listing.Backups = append(l.Listing.Backups, Summary{Dir: at.String(), State: "unreadable", Error: err.Error()})
	return err
}

func (l *List) describeBackup(ctx context.Context, at backup.Location, m backup.Manifest) (Summary, error) {
	attached, err := m.Check(ctx, at)
	v := summarize(at, m, attached)
	// If the check has failed, do not show what the backup contains or how it was made. That information comes from
	// metadata files, which Check has not returned.
	if err != nil {
		v.Kind, v.Holds, v.Lacks = "", nil, nil
	}
	if err == nil && l.Verify {
		var p bulk.Progress
		finish := l.Terminal.ShowBytes(m.Bytes, p.Bytes.Load)
		err = m.Verify(ctx, at, &p)
		finish()
	}
	v.State = stateAfter(err, l.Verify)
	if err != nil {
		v.Error = err.Error()
	}
	return v, err
}

// stateAfter returns the state that `backup ls` shows for a backup, given the result of checking its files.
func stateAfter(err error, verified bool) string {
	switch {
	case errors.Is(err, backup.ErrDamaged):
		return "damaged"
	case err != nil: // for example, an error of the disk or the network
		return "unreadable"
	case verified:
		return "verified"
	}
	return "complete"
}

func summarize(at backup.Location, m backup.Manifest, attached backup.Attachments) Summary {
	v := Summary{
		Dir: at.String(), State: "complete", Cluster: m.Cluster, Shards: m.Shards, Started: m.Started, Ended: m.Ended,
		Keys: m.Keys, Expiring: m.Expiring, Bytes: m.Bytes, Stored: m.Stored, Files: len(m.Files), Collections: m.Collections,
		Holds: []string{"keys"}, Kind: "scan", Cut: attached.Cut(), Encrypted: m.EncryptedFor != "", Excluded: m.Excluded,
	}
	for _, name := range attached.Names() {
		switch name {
		case backup.CutAttachment, backup.LacksAttachment:
		case backup.StringsAttachment:
			v.Holds[0] = name
		default:
			v.Holds = append(v.Holds, name)
		}
	}
	if v.Cut != nil {
		v.Kind = "cut"
	}
	for _, lack := range lacksOf(attached) {
		v.Lacks = append(v.Lacks, lack.Text)
	}
	return v
}

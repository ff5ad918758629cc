package bundle

import (
	"crypto/x509"
	"errors"
	"fmt"
	"strings"

	"github.com/miruvor/miruvor/internal/security/authority"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/tools/miructl/yamledit"
)

// versions holds the three texts for the three-way merge of a file that both an administrator and a bundle have
// changed.
type versions struct {
	// base is the file's text from the previous installation, without the administrator's edits. It is "" if that
	// text is unknown.
	base               string
	installed, bundled string
}

// keepEdits returns, by path, the text to install for each file, with the administrator's edits merged in. It fails
// if an edit would be lost.
func (in *installation) keepEdits(files []file) (texts map[string]string, conflicts error) {
	texts = map[string]string{}
	for _, f := range files {
		text, err := in.withEdits(f)
		if err != nil {
			conflicts = errors.Join(conflicts, err)
		}
		if texts[f.path] = text; text != f.text {
			in.result.Edited = append(in.result.Edited, f.path)
		}
	}
	return texts, conflicts
}

func (in *installation) withEdits(f file) (string, error) {
	if f.path == backupEnvFile && (in.first || !exists(in.Root+f.path)) {
		return in.bundle.Handover.withBackupFlags(f.text), nil
	}
	if in.first || !f.editable {
		return f.text, nil
	}
	installed, err := in.read(f.path)
	v, delivered := versions{in.record.Bases[f.path], installed, f.text}, in.record.Delivered[f.path]
	// A three-way merge needs v.base, the file's text before the administrator's edits. The machine may have saved
	// only a hash of that text. For backup.env, guess that the administrator has only added lines or flags, and strip
	// the unrecognized ones. The hash then shows whether the guess is right.
	if v.base == "" && f.path == backupEnvFile {
		v.base = backupEnv{values: parseBackupEnv(installed).values}.String()
	}
	if digest(v.base) != delivered {
		v.base = ""
	}
	damaged := installed == "" || (f.path == caFile && len(in.certificates(caFile)) == 0)
	switch {
	case err != nil, damaged, digest(installed) == delivered, strings.TrimSpace(installed) == strings.TrimSpace(f.text):
		return f.text, err
	case digest(f.text) == delivered:
		return installed, nil
	case in.adopting && f.path == backupEnvFile:
		v.base = adoptedBackupEnv(installed)
	// Right after `cluster adopt`, the machine may have a file that miructl did not write. Replace that file. The
	// user is told where the old text was saved.
	case in.adopting && delivered == "":
		return f.text, nil
	}
	text, err := "", errors.New("the bundle has another new version")
	if f.merge != nil {
		text, err = f.merge(v)
	}
	if err != nil {
		return "", fmt.Errorf("%s was edited, and %w. Make the plan and the file agree, or move the file away to get the bundle's", f.path, err)
	}
	return text, nil
}

// mergeAuthorities does a three-way merge of the CA file. CAs that an administrator has added stay, and CAs that an
// administrator has removed do not come back.
func mergeAuthorities(v versions) (string, error) {
	split := func(text string) []string {
		return each(tlsconfig.Certificates([]byte(text)), func(ca *x509.Certificate) string { return string(authority.Encode(ca)) })
	}
	base, installed, bundled := split(v.base), split(v.installed), split(v.bundled)
	if v.base == "" && len(without(installed, bundled)) > 0 {
		return "", errors.New("it has a CA that the bundle lacks")
	}
	return strings.Join(mergeSets(base, installed, bundled), ""), nil
}

// mergeProfile updates a profile that an administrator has edited. It changes only the list of endpoints, because
// nothing else in a profile depends on the cluster's machines.
func (in *installation) mergeProfile(v versions) (string, error) {
	profile, err := yamledit.Parse(v.installed)
	if err != nil {
		return "", fmt.Errorf("it cannot be read (%w)", err)
	}
	in.updateList(profile.Mapping, "endpoints", in.bundle.Plan.endpoints())
	return profile.Encode()
}

// mergeSets is a three-way merge of sets. Starting from "base", it applies the additions and removals of both the
// administrator ("installed") and the new bundle ("bundled").
func mergeSets(base, installed, bundled []string) []string {
	return union(without(bundled, without(base, installed)), without(installed, base))
}

func sameItems(a, b []string) bool { return len(without(a, b))+len(without(b, a)) == 0 }

package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// Attachments maps names to the JSON documents that a backup holds beside its keys, such as settings and users. A name
// consists of lower-case letters. An attachment with an unknown name is verified like the others.
type Attachments map[string][]byte

// The names of attachments.
const (
	SettingsAttachment = "settings"
	UsersAttachment    = "users"
	// NamespacesAttachment is missing from a backup if the cluster had no named namespaces, and keyspace events were
	// not configured for the root namespace.
	NamespacesAttachment = "namespaces"
	// StringsAttachment marks a backup from which collections were left out.
	StringsAttachment = "strings"
)

const (
	// sumsName names the file with the checksums of all other files, in the format of sha256sum.
	sumsName = "miruvor.sha256"
	// maxAttachmentBytes bounds all attachments together. The largest access policy needs 16 MiB.
	maxAttachmentBytes = 32 << 20
)

var attachmentFile = regexp.MustCompile(`^miruvor-([a-z]+)\.json$`)

func attachmentName(name string) string { return "miruvor-" + name + ".json" }

// Names returns the names of the attachments in sorted order.
func (a Attachments) Names() []string { return slices.Sorted(maps.Keys(a)) }

// sums returns the contents of the checksum file. The file also covers the manifest, so that the attachments of one
// backup cannot be mistaken for those of another.
func (m Manifest) sums(attached Attachments) (text []byte) {
	for _, f := range m.Files {
		text = fmt.Appendf(text, "%s  %s\n", f.SHA256, f.Name)
	}
	for _, name := range attached.Names() {
		text = fmt.Appendf(text, "%s  %s\n", sumOf(attached[name]), attachmentName(name))
	}
	return fmt.Appendf(text, "%s  %s\n", m.sum, manifestName)
}

func sumOf(data []byte) string { return fmt.Sprintf("%x", sha256.Sum256(data)) }

// attachments reads the attachments of a backup and verifies their checksums. The argument sizes maps each file in
// the location to its size.
func (m Manifest) attachments(ctx context.Context, at Location, sizes map[string]int64) (Attachments, error) {
	attached, remaining, expectSums := Attachments{}, int64(maxAttachmentBytes), false
	for file, size := range sizes {
		expectSums = expectSums || strings.HasPrefix(file, "miruvor")
		name := attachmentFile.FindStringSubmatch(file)
		if name == nil {
			continue
		}
		if remaining -= size; remaining < 0 {
			return nil, damage(at, file, "the file is too large")
		}
		text, err := readFile(ctx, at, file, size)
		if err != nil {
			return nil, err
		}
		attached[name[1]] = text
	}
	if !expectSums { // releases 0.1 and 0.2 write no checksum file
		return attached, nil
	}
	if _, found := sizes[sumsName]; !found {
		return nil, damage(at, sumsName, "the file is missing")
	}
	stored, err := readFile(ctx, at, sumsName, maxManifestBytes)
	if err != nil {
		return nil, err
	}
	if actual := m.sums(attached); !bytes.Equal(stored, actual) {
		return nil, explainSums(at, string(stored), string(actual), sizes)
	}
	return attached, nil
}

// explainSums returns an error that names a file for which the stored and the actual list of checksums differ.
func explainSums(at Location, stored, actual string, sizes map[string]int64) error {
	fileOf := func(line string) string {
		_, name, _ := strings.Cut(strings.TrimSpace(line), "  ")
		return name
	}
	for line := range strings.Lines(stored) {
		if _, found := sizes[fileOf(line)]; !found && ownFile.MatchString(fileOf(line)) {
			return damage(at, fileOf(line), "the file is missing")
		}
	}
	listed := map[string]bool{}
	for line := range strings.Lines(stored) {
		listed[line] = true
	}
	for line := range strings.Lines(actual) {
		if !listed[line] {
			return damage(at, fileOf(line), "its checksum is not in "+sumsName)
		}
	}
	return damage(at, sumsName, "it has lines that belong to no file")
}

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

// Attachments holds the JSON metadata files of a backup, such as its settings and users, by name. A name consists of
// lower-case letters. A reader verifies the checksum of every such file, even if it does not know the name.
type Attachments map[string][]byte

// These are the names of attachments.
const (
	SettingsAttachment = "settings"
	UsersAttachment    = "users"
	// NamespacesAttachment names the file that describes the cluster's namespaces. The file also holds the root
	// namespace's setting for keyspace events. A backup omits the file if it would be empty.
	NamespacesAttachment = "namespaces"
	// StringsAttachment names the file that says how many collections were left out because of Options.StringsOnly. A
	// backup has this file only if some were left out.
	StringsAttachment = "strings"
)

const (
	// sumsName names the file with the checksums of all other files, in the format of sha256sum.
	sumsName = "miruvor.sha256"
	// maxAttachmentBytes limits the total size of a backup's metadata files. The largest access policy needs 16 MiB.
	maxAttachmentBytes = 32 << 20
)

var attachmentFile = regexp.MustCompile(`^miruvor-([a-z]+)\.json$`)

func attachmentName(name string) string { return "miruvor-" + name + ".json" }

// Names returns the names of the attachments in sorted order.
func (a Attachments) Names() []string { return slices.Sorted(maps.Keys(a)) }

// sums returns the contents of the backup's checksum file. It lists the checksums of the data files, the attachments
// and the manifest. Including the manifest lets a reader notice a checksum file that belongs to another backup.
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

// attachments reads a backup's metadata files and verifies their checksums. "sizes" has the name and size of each file
// in the location.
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
	if !expectSums { // Accept a backup of release 0.1 or 0.2 without this check. Those releases write no checksum file.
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

// explainSums is called if a backup's stored checksums differ from the actual ones. It returns an error that names a
// missing or changed file.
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

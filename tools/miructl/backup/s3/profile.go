package s3

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// section holds the settings under one heading of an AWS file. A nested setting has a name such as "s3.addressing_style".
type section map[string]string

// awsFiles is the merged content of ~/.aws/config and ~/.aws/credentials. Nothing else reads these files, so the keys and
// the server always come from the same profile.
//
// Amazon's library for Go cannot be that reader. It lacks addressing_style, and rejects files that the AWS CLI accepts,
// such as one with "retry_mode = legacy".
type awsFiles struct {
	// sections has headings such as "profile default", "services mine" and "sso-session work".
	sections map[string]section
	// skipped is the first fault of the credentials file. It is no error, because the keys may come from elsewhere.
	skipped error
}

// profileName prefers AWS_PROFILE, as version 2 of the AWS CLI does.
func profileName() string {
	return cmp.Or(os.Getenv("AWS_PROFILE"), os.Getenv("AWS_DEFAULT_PROFILE"), "default")
}

func readAWSFiles() (awsFiles, error) {
	config, err := readAWSFile("AWS_CONFIG_FILE", "config")
	if err != nil {
		return awsFiles{}, err
	}
	files := awsFiles{sections: map[string]section{}}
	for heading, settings := range config {
		kind, name, _ := strings.Cut(strings.Join(strings.Fields(heading), " "), " ")
		if name != "" {
			files.sections[kind+" "+unquote(name)] = settings
		} else if files.sections["profile "+kind] == nil {
			files.sections["profile "+kind] = settings
		}
	}
	var shared map[string]section
	shared, files.skipped = readAWSFile("AWS_SHARED_CREDENTIALS_FILE", "credentials")
	for name, settings := range shared {
		merged := section{}
		maps.Copy(merged, files.sections["profile "+name])
		if settings["aws_access_key_id"] != "" {
			delete(merged, "aws_session_token") // It belongs to other keys.
		}
		maps.Copy(merged, settings)
		files.sections["profile "+name] = merged
	}
	return files, nil
}

// profile returns the selected profile, or nil if neither file has it.
func (f awsFiles) profile() section { return f.sections["profile "+profileName()] }

// readAWSFile parses the file that an environment variable names, or else the file with this name in ~/.aws. A missing
// file counts as empty.
func readAWSFile(variable, name string) (map[string]section, error) {
	path := cmp.Or(os.Getenv(variable), "~/.aws/"+name)
	if below, inHome := strings.CutPrefix(path, "~/"); inHome {
		home := os.Getenv("HOME")
		if home == "" {
			return map[string]section{}, nil
		}
		path = filepath.Join(home, below)
	}
	text, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if strings.ContainsRune(string(text), 0) {
		return nil, fmt.Errorf("%s is in UTF-16, or is no text: save it as UTF-8", path)
	}
	sections, badLine := parseSections(string(text))
	if badLine > 0 { // The line is not quoted, because it may hold a secret.
		return sections, fmt.Errorf("line %d of %s is neither [SECTION] nor NAME = VALUE", badLine, path)
	}
	return sections, nil
}

var (
	lineEnd     = regexp.MustCompile(`\r\n?|\n`)
	comment     = regexp.MustCompile(`(^|[ \t])[#;].*`)
	headingLine = regexp.MustCompile(`^\[([^\]]+)\]`)
	settingLine = regexp.MustCompile(`^([^=:]+)[=:](.*)`)
)

// parseSections accepts the syntax of the AWS CLI. Like Amazon's library for Go, it also accepts quotes around a value,
// and a comment after it. It skips the lines that it does not understand, and returns the number of the first.
func parseSections(text string) (sections map[string]section, badLine int) {
	sections = map[string]section{}
	current := section{}
	// outer is the latest setting that is not nested.
	outer, outerIndent := "", 0
	for i, line := range lineEnd.Split(strings.TrimPrefix(text, "\ufeff"), -1) {
		indent := len(line) - len(strings.TrimLeft(line, " \t"))
		inner := outer != "" && indent > outerIndent
		line = strings.TrimSpace(comment.ReplaceAllString(line, ""))
		heading, setting := headingLine.FindStringSubmatch(line), settingLine.FindStringSubmatch(line)
		switch {
		case line == "":
		case heading != nil:
			name := strings.TrimSpace(heading[1])
			if sections[name] == nil {
				sections[name] = section{}
			}
			current, outer = sections[name], ""
		case setting != nil:
			name := strings.ToLower(strings.TrimSpace(setting[1]))
			if inner && current[outer] == "" {
				name = outer + "." + name
			} else {
				outer, outerIndent = name, indent
			}
			current[name] = unquote(strings.TrimSpace(setting[2]))
		case inner:
			current[outer] += " " + line
		default:
			badLine = cmp.Or(badLine, i+1)
		}
	}
	for _, settings := range sections {
		for name, value := range sections["DEFAULT"] {
			settings[name] = cmp.Or(settings[name], value)
		}
	}
	return sections, badLine
}

// unquote removes the quotes around a value. It keeps those of a command line such as "a b" "c".
func unquote(value string) string {
	if len(value) >= 2 && (value[0] == '"' || value[0] == '\'') && strings.IndexByte(value[1:], value[0]) == len(value)-2 {
		return value[1 : len(value)-1]
	}
	return value
}

package report

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/google/pprof/profile"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

// allowedLabels are the metric labels whose values are safe to include in the report, because they never come from
// users. The value of any other label, such as the name of a namespace, is replaced with a numbered placeholder.
var allowedLabels = strings.Fields(`budget by call cause code command commit direction from kind limit loss of outcome policy purpose reason relayed result
	route shards stage state status step verdict version which worker`)

var plainLabel = regexp.MustCompile(`^[\w./{}+ -]{0,64}$`)

var versionPage = regexp.MustCompile(`^[\w.-]+ \S+ \(commit \S+, go[^,\n]+, \w+/\w+\)\n(  feature level \d+\n)?`)

// cleanVersion extracts the version from a process's answer. It fails if the answer has no version, which means that
// another program listens at the address.
func cleanVersion(page []byte) ([]byte, error) {
	if version := versionPage.Find(page); version != nil {
		return version, nil
	}
	return nil, errMalformed
}

// cleanFlags validates and reformats the JSON in which a daemon lists its flags. It hides nothing, because the daemon
// has already hidden the secret values.
func cleanFlags(page []byte) ([]byte, error) {
	var flags struct {
		Set     map[string]string `json:"set"`
		Default map[string]string `json:"default"`
	}
	if json.Unmarshal(page, &flags) != nil {
		return nil, errMalformed
	}
	text, err := json.MarshalIndent(flags, "", "  ")
	return append(text, '\n'), err
}

func (f *filter) readiness(page []byte) ([]byte, error) {
	return []byte(strings.TrimSpace(f.message(string(page))) + "\n"), nil
}

func (f *filter) metrics(page []byte) ([]byte, error) {
	parser := expfmt.NewTextParser(model.LegacyValidation)
	families, err := parser.TextToMetricFamilies(bytes.NewReader(page))
	if err != nil {
		return nil, errMalformed
	}
	var text bytes.Buffer
	for _, name := range slices.Sorted(maps.Keys(families)) {
		for _, metric := range families[name].Metric {
			for _, label := range metric.Label {
				if !slices.Contains(allowedLabels, label.GetName()) || !plainLabel.MatchString(label.GetValue()) {
					label.Value = new(f.alias(label.GetValue()))
				}
			}
		}
		if _, err := expfmt.MetricFamilyToText(&text, families[name]); err != nil {
			return nil, errMalformed
		}
	}
	return text.Bytes(), nil
}

// cleanProfile makes a pprof profile safe to share. It keeps the call stacks and their counts, and removes labels,
// comments and the directory of the binary.
func cleanProfile(page []byte) ([]byte, error) {
	compressed, err := gzip.NewReader(bytes.NewReader(page))
	if err != nil {
		return nil, errMalformed
	}
	raw, err := readAtMost(compressed, maxProfileBytes)
	if err != nil {
		return nil, err
	}
	p, err := profile.ParseUncompressed(raw)
	if err != nil || p.CheckValid() != nil {
		return nil, errMalformed
	}
	clean := profile.Profile{
		SampleType: p.SampleType, DefaultSampleType: p.DefaultSampleType, Mapping: p.Mapping, Location: p.Location, Function: p.Function,
		TimeNanos: p.TimeNanos, DurationNanos: p.DurationNanos, PeriodType: p.PeriodType, Period: p.Period,
	}
	for _, s := range p.Sample {
		clean.Sample = append(clean.Sample, &profile.Sample{Location: s.Location, Value: s.Value})
	}
	for _, m := range clean.Mapping {
		m.File = path.Base(m.File)
	}
	var out bytes.Buffer
	err = clean.Write(&out)
	return out.Bytes(), err
}

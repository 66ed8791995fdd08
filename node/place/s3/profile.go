package s3

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"gopkg.in/ini.v1"
)

// profile has the settings of the AWS profile that the library ignores.
type profile struct {
	name                       string
	exists                     bool
	endpoint, region, caBundle string
}

// readProfile skips files that it can't open, because a service often has no access to its home directory.
func readProfile() (profile, error) {
	p := profile{name: cmp.Or(os.Getenv("AWS_PROFILE"), "default")}
	for _, path := range []string{awsFile("AWS_CONFIG_FILE", "config"), awsFile("AWS_SHARED_CREDENTIALS_FILE", "credentials")} {
		text, err := os.ReadFile(path)
		if err != nil {
			continue
		}
		// The keys are read without nested values, so the file must be valid in both ways.
		_, invalid := ini.Load(text)
		file, err := ini.LoadSources(ini.LoadOptions{AllowNestedValues: true}, text)
		if invalid != nil || err != nil {
			// The parser's error quotes the line, which may have a key.
			return p, fmt.Errorf("%s has a line that is neither [NAME] nor NAME = VALUE", path)
		}
		p.add(file, p.name)
		p.add(file, "profile "+p.name)
	}
	return p, nil
}

func awsFile(variable, name string) string {
	home, err := os.UserHomeDir()
	if path := os.Getenv(variable); path != "" || err != nil {
		return path
	}
	return filepath.Join(home, ".aws", name)
}

// add takes the settings of a section, if the file has it.
func (p *profile) add(file *ini.File, section string) {
	s, err := file.GetSection(section)
	if err != nil {
		return
	}
	services := file.Section("services " + s.Key("services").String())
	p.exists = true
	p.endpoint = cmp.Or(endpointForS3(services), s.Key("endpoint_url").String(), p.endpoint)
	p.region = cmp.Or(s.Key("region").String(), p.region)
	p.caBundle = cmp.Or(s.Key("ca_bundle").String(), p.caBundle)
}

func endpointForS3(services *ini.Section) string {
	for _, line := range services.Key("s3").NestedValues() {
		if name, value, _ := strings.Cut(line, "="); strings.TrimSpace(name) == "endpoint_url" {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

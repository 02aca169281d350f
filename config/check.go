package config

import "os"

// LoadAny is like Load, but acts like LoadDNS if the file has a dns section and nothing else to serve.
func LoadAny(path string) (*Config, error) {
	data, err := readConfigFile(path)
	if err != nil {
		return nil, err
	}
	d := newDecoder(path, os.LookupEnv)
	c := new(Config)
	d.decodeDocument(data, c)
	dnsOnly := !d.aborted && c.DNS != nil &&
		len(c.Hosts)+len(c.Origins)+len(c.Streams)+len(c.Server.HTTP)+len(c.Server.HTTPS) == 0
	return parse(path, data, os.LookupEnv, thisMachine(), &Config{dnsOnly: dnsOnly})
}

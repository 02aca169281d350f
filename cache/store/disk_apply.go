package store

import (
	"fmt"
	"path/filepath"
	"slices"

	"edgecdn/internal/unit"
)

// Budgets and write rates can change while the tier runs. The set of directories cannot.

// Check returns the error that Apply would return for the configuration.
func (d *Disk) Check(configs []DiskConfig) error {
	for _, v := range d.volumes {
		if d.configOf(v, configs) == nil {
			return fmt.Errorf("disk: removing directory %s requires a restart: restore the entry or restart the node", v.dir)
		}
	}
	for _, c := range configs {
		if !slices.ContainsFunc(d.volumes, func(v *volume) bool { return v.dir == filepath.Clean(c.Path) }) {
			return fmt.Errorf("disk: adding directory %s requires a restart: remove the entry or restart the node", c.Path)
		}
		if c.Bytes != 0 && c.Bytes < diskBytesMin && d.tuning.segmentBytes == 0 {
			return fmt.Errorf("disk: directory %s: %s is too small: set bytes to at least %s", c.Path, c.Bytes, unit.Bytes(diskBytesMin))
		}
	}
	return nil
}

func (d *Disk) configOf(v *volume, configs []DiskConfig) *DiskConfig {
	for i := range configs {
		if filepath.Clean(configs[i].Path) == v.dir {
			return &configs[i]
		}
	}
	return nil
}

// Apply changes budgets and write rates. If a budget shrinks, Run reclaims the excess, oldest segment
// first.
func (d *Disk) Apply(configs []DiskConfig) error {
	if err := d.Check(configs); err != nil {
		return err
	}
	before := d.filterKeys()
	for _, v := range d.volumes {
		v.apply(*d.configOf(v, configs))
	}
	if keys := d.filterKeys(); keys != before {
		// The new filter is empty, so some objects need one more request to be admitted.
		d.admissionFilter.Store(newSeenFilter(keys))
	}
	return nil
}

func (v *volume) apply(c DiskConfig) {
	if c.Bytes == 0 {
		c.Bytes = diskBytesDefault
	}
	v.writeLimiter.rate.Store(int64(c.WriteRate))
	v.mu.Lock()
	defer v.mu.Unlock()
	was := v.configuredBudget.Swap(int64(c.Bytes))
	if int64(c.Bytes) == was {
		return
	}
	v.log.Info("disk: directory size limit changed", "from", unit.Bytes(was).Approximate(), "to", c.Bytes.String())
	v.setBudget(int64(c.Bytes)) // maintenance lowers it if the file system lacks space
}

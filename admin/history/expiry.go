package history

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"

	"edgecdn/internal/durable"
)

const (
	// detailSeconds after the start of a day, its lists are deleted and its totals reduced to one record.
	detailSeconds = 8 * daySeconds
	// daysMax limits the files of totals. They are counted, so that no wrong clock can delete them.
	daysMax           = 400
	directoryBytesMax = 64 << 20
	// clockReadingsMax readings, or an hour's, must agree that a day has expired.
	clockReadingsMax = 12
)

// expire applies the limits of age and size. Lists have their own part of the space, so that no text from
// clients can displace totals.
func (d *directory) expire(ctx context.Context, now int64) error {
	d.clockReadings = append(d.clockReadings[max(0, len(d.clockReadings)+1-clockReadingsMax):], now)
	listsBytesMax := d.bytesMax * 3 / 8
	totalsBytesMax := d.bytesMax - listsBytesMax - d.bytesMax/32 // leaves room for the next records
	return d.withFiles(func(files []file) error {
		byKind := map[string][]file{}
		for _, f := range files {
			byKind[f.kind] = append(byKind[f.kind], f)
		}
		lists, days := byKind[listsFile], byKind[totalsFile]
		err := d.remove(lists, listsBytesMax, func(i int) bool { return d.isExpired(lists[i]) })
		if reduceErr := d.reduceOldest(ctx, days, totalsBytesMax); reduceErr != nil {
			return reduceErr // do not delete what may fit once it is reduced
		}
		return cmp.Or(err, d.remove(days, totalsBytesMax, func(i int) bool { return i < len(days)-daysMax }))
	})
}

// isExpired also covers days far in the future, which a wrong clock has left.
func (d *directory) isExpired(f file) bool {
	return f.day.Start+detailSeconds <= slices.Min(d.clockReadings) ||
		(len(d.clockReadings) == clockReadingsMax && f.day.Start-detailSeconds > slices.Max(d.clockReadings))
}

func sizeOf(files []file) (bytes int64) {
	for _, f := range files {
		bytes += f.bytes
	}
	return bytes
}

// remove deletes the expired files, and the oldest ones until the rest fit.
func (d *directory) remove(files []file, bytesMax int64, expired func(i int) bool) (err error) {
	size := sizeOf(files)
	for i, f := range files {
		if !expired(i) {
			if size <= bytesMax {
				continue
			}
			d.trimmed.Add(1)
		}
		size, err = size-f.bytes, cmp.Or(err, os.Remove(d.pathOf(f)))
	}
	return err
}

// reduceOldest reduces the expired files, and the oldest ones until all fit. It updates their sizes.
func (d *directory) reduceOldest(ctx context.Context, files []file, bytesMax int64) (err error) {
	size, reduced := sizeOf(files), map[file]bool{}
	for i, f := range files {
		if !d.reduced[f] {
			if !d.isExpired(f) {
				if size <= bytesMax {
					continue
				}
				d.trimmed.Add(1)
			}
			if reduceErr := d.reduce(ctx, &files[i]); reduceErr != nil && !errors.Is(reduceErr, errNewerFormat) {
				err = reduceErr
				continue
			}
		}
		size, reduced[files[i]] = size-f.bytes+files[i].bytes, true
	}
	d.reduced = reduced
	return err
}

// reduce replaces the records of f by their sum. It drops the details of problems and events, which may name a client.
func (d *directory) reduce(ctx context.Context, f *file) error {
	var sum totals
	records, hasDetails := 0, false
	unreadable, err := d.read(ctx, *f, func(r *record) {
		for i := range r.problems {
			hasDetails = hasDetails || r.problems[i].Detail != ""
			r.problems[i].Detail = ""
		}
		for i := range r.events {
			hasDetails = hasDetails || r.events[i].Detail != ""
			r.events[i].Detail = ""
		}
		sum.add(r)
		records++
	})
	if err != nil || (records <= 1 && unreadable == 0 && !hasDetails) {
		return err
	}
	r := sum.toRecord()
	r.span, r.unreadable = cmp.Or(r.span, f.day), r.unreadable+unreadable
	content := frame(r.text())
	if err = durable.WriteFile(d.pathOf(*f), content, 0o600); err == nil {
		f.bytes = int64(len(content))
	}
	return err
}

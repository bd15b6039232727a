CREATE TABLE `kept_results` (
	`key` blob PRIMARY KEY NOT NULL,
	`time_ms` integer NOT NULL,
	`request_hash` blob NOT NULL,
	`result` blob NOT NULL,
	`checksum` integer NOT NULL
);
--> statement-breakpoint
CREATE TABLE `time_marks` (
	`revision` integer PRIMARY KEY NOT NULL,
	`time_ms` integer NOT NULL,
	`checksum` integer NOT NULL
);
--> statement-breakpoint
CREATE INDEX `time_marks_by_time` ON `time_marks` (`time_ms`);
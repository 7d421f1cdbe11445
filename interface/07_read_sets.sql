-- Read sets: watched tables, cached queries and recordings.

CREATE FUNCTION mlcache.watch_rows() RETURNS trigger
AS 'MODULE_PATHNAME', 'mlc_watch_rows'
LANGUAGE C;
COMMENT ON FUNCTION mlcache.watch_rows()
IS 'internal: names the tags of changed rows; its triggers are made by mlcache.watch()';

-- Gives the table or sequence {new} the owner, the grants and the publications of {old}, and no others.
DO $$
DECLARE
    source regclass := '{old}';
    target regclass := '{new}';
    statement text;
BEGIN
    FOR statement IN
        SELECT format('ALTER TABLE %s OWNER TO %s', target, relowner::regrole) FROM pg_class
        WHERE oid = source AND relowner <> (SELECT relowner FROM pg_class WHERE oid = target)
    LOOP
        EXECUTE statement;
    END LOOP;
    -- Default privileges may have given away what was revoked from the old table.
    FOR statement IN
        SELECT DISTINCT format('REVOKE ALL ON %s FROM %s', target,
            CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END)
        FROM pg_class, aclexplode(relacl) WHERE oid = target AND grantee <> relowner
    LOOP
        EXECUTE statement;
    END LOOP;
    FOR statement IN
        SELECT format('GRANT %s %s ON %s TO %s %s', privilege_type, only_column, target,
            CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END,
            CASE WHEN is_grantable THEN 'WITH GRANT OPTION' END)
        FROM (
            SELECT relacl AS acl, '' AS only_column FROM pg_class WHERE oid = source
            UNION ALL
            SELECT attacl, format('(%I)', attname) FROM pg_attribute
            WHERE attrelid = source AND attname IN (SELECT attname FROM pg_attribute WHERE attrelid = target)
        ) AS lists, aclexplode(acl)
        UNION ALL
        SELECT format('ALTER PUBLICATION %I ADD TABLE %s', pubname, target)
        FROM pg_publication JOIN pg_publication_rel ON prpubid = pg_publication.oid WHERE prrelid = source
    LOOP
        EXECUTE statement;
    END LOOP;
END $$

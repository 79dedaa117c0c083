# Creates the mounted files, because Git doesn't store their modes and owners.
mkdir -m 750 read-only writable writable/empty cover
for file in read-only/file writable/script writable/.hidden cover/file single config secret; do
    echo "contents of $file" >$file
    chmod 640 $file
done
chmod 751 writable/script
chmod 2775 writable/empty
ln -s script writable/link

# If the files belonged to root, a copy that loses their owner would go unnoticed.
if [ "$(id -u)" = 0 ]; then
    chown -R 1234:5678 read-only writable single config secret
fi

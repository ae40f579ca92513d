# shellcheck shell=sh
# Prints the host's devices and a sample, then another sample for each line of input. Ends when the input does.
# Arguments: the broker's process ID and its data directory. Either may be empty.
export LC_ALL=C
# In bash, an inherited TMOUT would end the wait for the next request.
unset TMOUT
pid=${1:-none}
# The output of a login script may lack its final newline.
echo
printf '%s\n' /sys/block/*/device /sys/block/*/slaves/* /sys/block/*/*/partition
printf '%s\n' /sys/class/net/*/device /sys/class/net/*/lower_*
stat -L -c data-device:%d -- "$2" 2>/dev/null
cat /proc/"$pid"/task/*/status 2>/dev/null | grep ^Cpus_allowed_list:
while :; do
    # One process reads all files and prefixes each line with its path. The interrupt counts are long and unused.
    grep -sv ^intr /proc/uptime /proc/"$pid"/stat /proc/stat /proc/diskstats /proc/net/dev /proc/"$pid"/status
    echo ringlog-sample-end
    read -r _ || exit 0
done

select s_nationkey, count(*) as pairs
from supplier join customer on c_acctbal between s_acctbal - 1 and s_acctbal + 1
group by s_nationkey

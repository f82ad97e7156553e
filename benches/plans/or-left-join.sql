select count(*) as pairs, count(s_suppkey) as found
from customer left join supplier on c_phone = s_phone or c_acctbal = s_acctbal
where c_nationkey < 5
